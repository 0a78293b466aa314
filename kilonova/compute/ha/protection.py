"""The protection of a server against the failure of its host: whether, how and in which state it is recovered."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from msgspec.structs import replace

from kilonova.compute import extra_spec_rules
from kilonova.compute.api_context import ApiContext
from kilonova.compute.extra_spec_rules import HA, HA_PRIORITY
from kilonova.compute.ha import modes
from kilonova.compute.servers import actions
from kilonova.compute.settings import ComputeSettings
from kilonova.core import states
from kilonova.core.context import service_context
from kilonova.core.server import DISK_POOL, BlockDevice, Server, boots_from_volume
from kilonova.db.queries import block_devices
from kilonova.sql.engine import Database

DEFAULT_PRIORITY: Final = 50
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


def sort_for_recovery(settings: ComputeSettings, servers: Iterable[Server]) -> list[Server]:
    """Return servers in the order of their recovery: by priority, then the oldest first."""
    return sorted(servers, key=lambda server: (-get_protection(settings, server).priority, server.id))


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
    is_reachable = shared_storage or str(server.system_metadata.get(DISK_POOL, "")).startswith("rbd")
    if not is_reachable and needs_its_files(api.settings, cell, server):
        return f"Its disks are local to the host. With {HA}=rebuild it would get new ones, without its data."
    return None


def needs_its_files(settings: ComputeSettings, cell: Database, server: Server) -> bool:
    """Return whether the server may only be recovered on a host that reaches its root or ephemeral disks."""
    if get_protection(settings, server).recovery == "rebuild":
        return False
    return bool(server.ephemeral_gb) or _has_local_data(block_devices.list_for_server(cell, server.uuid))


def _has_local_data(devices: Iterable[BlockDevice]) -> bool:
    used = [device for device in devices if not device.no_device]
    return not boots_from_volume(used) or any(
        device.destination_type == "local" and device.guest_format != "swap" for device in used
    )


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
    if api.settings.resume_guests_state_on_host_boot:
        return True
    is_protected = get_protection(api.settings, server).protected
    return is_protected and modes.load(api.cells.api).get(server.host or "").mode == modes.RECOVER
