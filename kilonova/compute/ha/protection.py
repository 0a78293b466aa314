"""The protection of a server against the failure of its host: whether, how and in which state it is recovered."""

from __future__ import annotations

from typing import Final, NamedTuple

from msgspec.structs import replace

from kilonova.compute import extra_spec_rules
from kilonova.compute.api_context import ApiContext
from kilonova.compute.extra_spec_rules import HA, HA_PRIORITY
from kilonova.compute.ha import modes
from kilonova.compute.servers import actions, unconfirmed_resize
from kilonova.compute.servers.storage.local_disks import has_local_disks, is_in_ceph
from kilonova.compute.settings import ComputeSettings
from kilonova.core import states
from kilonova.core.context import service_context
from kilonova.core.server import Server
from kilonova.db.queries import hosts
from kilonova.sql.engine import Database

DEFAULT_PRIORITY: Final = 50
PROTECTION_LOST: Final = "It loses its protection against host failures there."
ACTION: Final = actions.ROWS["recover"]
NOT_PROTECTED: Final = f"It is not protected: {HA} is off."

_STARTING: Final = ("powering-on", "unpausing", "resuming", "unrescuing", "rebooting", "reboot_")
_STOPPING: Final = ("powering-off", "pausing", "suspending", "rescuing", "shelving")


class Protection(NamedTuple):
    """The recovery policy of a server.

    recovery: off; restart, if its disks can be kept; or rebuild, which replaces lost disks with new ones.
    priority: from 0 to 100. Servers with a higher one get their hosts first.
    """

    recovery: str
    priority: int

    @property
    def protected(self) -> bool:
        """Whether the server is to be recovered."""
        return self.recovery != "off"


def get_protection(settings: ComputeSettings, server: Server) -> Protection:
    """Return a server's recovery policy: from its metadata, or else its flavor, or else the configuration."""
    sources = (server.metadata, server.flavor.get("extra_specs") or {})
    recovery, priority = (extra_spec_rules.find_own_value(key, sources) for key in (HA, HA_PRIORITY))
    return Protection(recovery or settings.default_recovery, DEFAULT_PRIORITY if priority is None else int(priority))


def find_obstacle(api: ApiContext, cell: Database, server: Server, *, shared_storage: bool) -> str | None:
    """Return why a server cannot be recovered if its host fails, apart from a lack of room; None if it can.

    shared_storage: that of its host's mode, from `modes.load(api.cells.api).get(host)`.
    """
    protection = get_protection(api.settings, server)
    if not protection.protected:
        return NOT_PROTECTED
    if server.launched_at is None:
        return "Its build has not finished."
    if server.vm_state not in ACTION.vm_states:
        return f"Its vm_state is {server.vm_state}."
    if error := actions.find_rejection(api, ACTION, replace(server, task_state=None), service_context(overwrite=False)):
        return error.text
    if not shared_storage and unconfirmed_resize.must_be_reverted(api, cell, server):
        return unconfirmed_resize.RevertRequired(server=server.uuid).text
    if not (shared_storage or is_in_ceph(server)) and needs_its_files(api.settings, cell, server):
        return f"Its disks are local to the host. With {HA}=rebuild it would get new ones, without its data."
    return None


def needs_its_files(settings: ComputeSettings, cell: Database, server: Server) -> bool:
    """Return whether the server may only be recovered on a host that reaches its root or ephemeral disks."""
    return get_protection(settings, server).recovery != "rebuild" and has_local_disks(cell, server)


def list_protecting_hosts(
    settings: ComputeSettings, cell: Database, all_modes: modes.Modes, server: Server, source: str | None
) -> frozenset[str] | None:
    """Return the hosts on which a server keeps the protection that it has on `source`; None if it has none there."""
    if source not in all_modes.recovering or not get_protection(settings, server).protected:
        return None
    is_mixed = source in all_modes.recovering_files and len(all_modes.recovering_files) < len(all_modes.recovering)
    if is_mixed and not is_in_ceph(server) and needs_its_files(settings, cell, server):
        return all_modes.recovering_files
    return all_modes.recovering


class ProtectingHosts:
    """The distinct results of `list_protecting_hosts` for the servers of a plan, in `sets`."""

    def __init__(self, api: ApiContext) -> None:
        self._settings, self._modes = api.settings, modes.load(api.cells.api)
        self.sets = (self._modes.recovering, self._modes.recovering_files)

    def find(self, cell: Database, server: Server) -> int | None:
        """Return the index of the hosts that keep a server protected; None if it has no protection to lose."""
        found = list_protecting_hosts(self._settings, cell, self._modes, server, server.host)
        return None if found is None else self.sets.index(found)


def list_unprotecting_hosts(api: ApiContext, cell: str, server: Server) -> set[str]:
    """Return the hosts on which a server would lose its protection."""
    all_modes = modes.load(api.cells.api)
    protecting = list_protecting_hosts(api.settings, api.cells.database(cell), all_modes, server, server.host)
    if protecting is None:
        return set()
    with api.cells.api.read() as connection:
        return {host for host, _ in hosts.list_mappings(connection)} - protecting


def get_requested_power(server: Server) -> bool | None:
    """Return True if the server's task starts it, False if it stops it, and None if it does neither."""
    task = server.task_state or ""
    return True if task.startswith(_STARTING) else False if task.startswith(_STOPPING) else None


def is_meant_to_run(server: Server) -> bool:
    """Return whether a server is started after its recovery. One that was paused, suspended or rescued is not."""
    if (requested := get_requested_power(server)) is not None:
        return requested
    if server.vm_state in (states.ERROR, states.RESIZED):
        return server.power_state == states.RUNNING
    return server.vm_state == states.ACTIVE


def is_resumed(api: ApiContext, server: Server) -> bool:
    """Return whether a running server is started again when its host has rebooted.

    A protected one is, because a host may reboot before it is fenced, or before its fencing is confirmed.
    """
    return api.settings.resume_guests_state_on_host_boot or is_protected(api, server)


def is_protected(api: ApiContext, server: Server) -> bool:
    """Return whether both the server's policy and the mode of its host ask for its recovery."""
    is_wanted = get_protection(api.settings, server).protected
    return is_wanted and modes.load(api.cells.api).get(server.host or "").mode == modes.RECOVER
