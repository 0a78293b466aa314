"""Checks whether a guest found on the wrong host is a stale copy, or may hold its server's newest data."""

from __future__ import annotations

from kilonova.bus.calls import Guest, ListGuests, list_guests
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.shelve import SHELVED_IMAGE
from kilonova.conductor.reconcilers import leak_evidence
from kilonova.core import states
from kilonova.core.errors import KilonovaError
from kilonova.core.server import Server
from kilonova.db.queries import servers


def is_safe_to_remove(api: ApiContext, guest: Guest) -> bool:
    """Return whether a guest on the wrong host can be removed without an operator's approval.

    The server must have its data elsewhere, or never have been launched. For a running guest, a migration or a workflow
    must also refer to the host, because a restored database does not know about later moves.
    """
    server = next(filter(None, (servers.get(cell.database, guest.server) for cell in api.cells.list_all())), None)
    if server is None:
        return False
    if server.launched_at is None:
        return True
    explained = (
        guest.power_state != states.RUNNING
        or leak_evidence.was_in_last_migration(api, guest.server, guest.host)
        or leak_evidence.is_in_journal(api, guest.server, guest.host)
    )
    try:
        return explained and _has_data_elsewhere(api, server)
    except KilonovaError:
        return False


def _has_data_elsewhere(api: ApiContext, server: Server) -> bool:
    """Return whether the server's own host has its guest, or the image service has the disk of an offloaded server."""
    if server.vm_state == states.SHELVED_OFFLOADED:
        image = server.system_metadata.get(SHELVED_IMAGE)
        return not image or api.images.show(image)["status"] == "active"
    return _get_power_state(api, server.host, server.uuid) != states.NOSTATE


def is_running_on(api: ApiContext, host: str | None, server: str) -> bool:
    """Return whether the agent of a host confirms that the server's guest runs there."""
    try:
        return _get_power_state(api, host, server) == states.RUNNING
    except KilonovaError:
        return False


def _get_power_state(api: ApiContext, host: str | None, server: str) -> int:
    """Return the power state of a server's guest on a host, or NOSTATE if it has none there or the agent is down."""
    if host is None or (agent := hosts.get_agent_uncached(api, host)) is None or not agent.alive:
        return states.NOSTATE
    host_guests = api.bus.call(list_guests, ListGuests((host,)), to=agent.agent).guests
    return next((guest.power_state for guest in host_guests if guest.server == server), states.NOSTATE)
