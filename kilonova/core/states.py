"""States of a server, and the status that the API shows for them, as in Nova. `STATUS` has one row per vm_state."""

from __future__ import annotations

from typing import Final

# vm_state
BUILDING: Final = "building"
ACTIVE: Final = "active"
PAUSED: Final = "paused"
SUSPENDED: Final = "suspended"
STOPPED: Final = "stopped"
RESCUED: Final = "rescued"
RESIZED: Final = "resized"
SOFT_DELETED: Final = "soft-delete"
DELETED: Final = "deleted"
ERROR: Final = "error"
SHELVED: Final = "shelved"
SHELVED_OFFLOADED: Final = "shelved_offloaded"

# power_state
NOSTATE: Final = 0
RUNNING: Final = 1
POWER_PAUSED: Final = 3
SHUTDOWN: Final = 4
CRASHED: Final = 6
POWER_SUSPENDED: Final = 7
POWER_STATES: Final = (NOSTATE, RUNNING, POWER_PAUSED, SHUTDOWN, CRASHED, POWER_SUSPENDED)

POWER_NAMES: Final = {
    NOSTATE: "pending",
    RUNNING: "running",
    POWER_PAUSED: "paused",
    SHUTDOWN: "shutdown",
    CRASHED: "crashed",
    POWER_SUSPENDED: "suspended",
}
"""Human-readable names of the power states."""

CHANGING_CELL: Final = "changing_cell"
"""The only task_state that Nova does not have: the server's rows are copied to another cell, and cannot be changed."""

_REBUILD = dict.fromkeys(("rebuilding", "rebuild_block_device_mapping", "rebuild_spawning"), "REBUILD")
_RESIZE_ENDS = dict.fromkeys(("resize_finish", CHANGING_CELL), "RESIZE")
_RESIZE = dict.fromkeys(("resize_prep", "resize_migrating", "resize_migrated"), "RESIZE") | _RESIZE_ENDS
_REBOOT = dict.fromkeys(("rebooting", "reboot_pending", "reboot_started"), "REBOOT")
_HARD_REBOOT = dict.fromkeys(("rebooting_hard", "reboot_pending_hard", "reboot_started_hard"), "HARD_REBOOT")

# vm_state: (status, {task_state: status that is shown during this task})
STATUS: Final[dict[str, tuple[str, dict[str, str]]]] = {
    ACTIVE: (
        "ACTIVE",
        _REBOOT | _HARD_REBOOT | {"updating_password": "PASSWORD"} | _REBUILD | {"migrating": "MIGRATING"} | _RESIZE,
    ),
    BUILDING: ("BUILD", {}),
    STOPPED: ("SHUTOFF", _RESIZE | _REBUILD),
    RESIZED: ("VERIFY_RESIZE", {"resize_reverting": "REVERT_RESIZE"} | _RESIZE_ENDS),
    PAUSED: ("PAUSED", {"migrating": "MIGRATING"}),
    SUSPENDED: ("SUSPENDED", {}),
    RESCUED: ("RESCUE", {}),
    ERROR: ("ERROR", _REBUILD),
    DELETED: ("DELETED", {}),
    SOFT_DELETED: ("SOFT_DELETED", {}),
    SHELVED: ("SHELVED", {}),
    SHELVED_OFFLOADED: ("SHELVED_OFFLOADED", {}),
}


def to_status(vm_state: str | None, task_state: str | None, *, deleted: bool = False) -> str:
    """Return the API status for a vm_state and task_state; UNKNOWN for an unknown vm_state."""
    if deleted:
        return "DELETED"
    default, exceptions = STATUS.get(vm_state or "", ("UNKNOWN", {}))
    return exceptions.get(task_state or "", default)


def from_status(status: str) -> tuple[list[str], list[str] | None]:
    """Translate an API status into the (vm_states, task_states) to filter servers by, as Nova does.

    Both are empty for an unknown status.

    Some statuses, such as ACTIVE, are the default status of a vm_state. For these, task_states is None, which matches
    any task_state. The filter can then match servers that show another status because of their task.
    """
    vm_states: list[str] = []
    tasks: list[str] = []
    by_default = False
    for vm_state, (default, exceptions) in STATUS.items():
        matching = [task for task, name in exceptions.items() if name == status]
        if default == status or matching:
            vm_states.append(vm_state)
            tasks.extend(matching)
            by_default = by_default or default == status
    return vm_states, None if by_default else sorted(set(tasks))
