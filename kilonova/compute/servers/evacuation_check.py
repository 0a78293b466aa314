"""The check that a silent host is off before its servers are evacuated. It is the second check of high availability."""

from __future__ import annotations

from typing import Final

from kilonova.clients.fencing import FencingFailed
from kilonova.compute.api_context import ApiContext
from kilonova.core import clock, liveness
from kilonova.core.errors import Conflict
from kilonova.db.queries import compute_nodes, host_recoveries, services
from kilonova.sql.engine import Database

PREFIX: Final = "its host may still run it"
_CONTROL_HOSTS: Final = 3


class HostMayRunGuest(Conflict):
    """The host of a server to be evacuated sends no heartbeats, but responds or cannot be checked."""

    code = "host_may_run_guest"
    # The remedy comes first, because a fault is cut off after 255 characters.
    message = (
        PREFIX + ". Switch the host off, then run: openstack compute service set --down {host} nova-compute. {why}"
    )


def is_forced_down(database: Database, host: str) -> bool:
    """Return whether an operator has declared a host to be off, or high availability has fenced it."""
    with database.read() as connection:
        service = services.get_by_host(connection, [host]).get(host)
    return service is not None and service.forced_down


def require_off(api: ApiContext, database: Database, host: str) -> None:
    """Raise HostMayRunGuest unless a host is forced down, or fails a check that a working host passes. It blocks."""
    if is_forced_down(database, host):
        return
    with database.read() as connection:
        address = next((node.host_ip for node in compute_nodes.list_for_hosts(connection, [host])), None)
        heartbeats = host_recoveries.list_heartbeats(connection)
    try:
        response = api.check_host(host, address)
    except FencingFailed as error:
        raise HostMayRunGuest(host=host, why=f"It cannot be checked. {error.text}") from None
    if response is not None:
        raise HostMayRunGuest(host=host, why=response)
    now, down_time = clock.utcnow(), api.settings.service_down_time
    working = [beat for beat in heartbeats if liveness.is_up(beat.time, now, down_time)]
    if any(beat.host == host for beat in working):
        raise HostMayRunGuest(host=host, why="It sends heartbeats again.")
    latest = sorted(working, key=lambda beat: beat.time, reverse=True)[:_CONTROL_HOSTS]
    if not any(_responds(api, beat) for beat in latest):
        raise HostMayRunGuest(host=host, why="It cannot be checked: no working host responds to [ha] check_ports.")


def _responds(api: ApiContext, beat: host_recoveries.Heartbeat) -> bool:
    try:
        return api.check_host(beat.host, beat.address) is not None
    except FencingFailed:
        return False
