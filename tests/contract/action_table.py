"""Parses `server_actions.txt`, the table of the states in which each server action is allowed."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Final

VM_STATES: Final = (
    "building", "active", "paused", "suspended", "stopped", "rescued", "resized", "soft-delete", "deleted", "error",
    "shelved", "shelved_offloaded",
)  # fmt: skip
TASKS: Final = (
    None, "scheduling", "networking", "block_device_mapping", "spawning", "rebuilding", "rebuild_block_device_mapping",
    "rebuild_spawning", "resize_prep", "resize_migrating", "resize_migrated", "resize_finish", "resize_reverting",
    "image_snapshot_pending", "image_snapshot", "image_pending_upload", "image_uploading", "image_backup", "shelving",
    "shelving_image_pending_upload", "shelving_image_uploading", "shelving_offloading", "unshelving", "rebooting",
    "reboot_pending", "reboot_started", "rebooting_hard", "reboot_pending_hard", "reboot_started_hard", "pausing",
    "unpausing", "suspending", "resuming", "powering-off", "powering-on", "rescuing", "unrescuing", "updating_password",
    "migrating", "deleting", "soft-deleting", "restoring",
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class ActionExpectation:
    """One line of the table: the conditions under which a server action is allowed."""

    name: str
    called: str
    vm_states: tuple[str, ...]
    tasks: tuple[str, ...]
    launched: bool
    lock: bool
    host: str
    refuses: tuple[str, ...]
    sets: str | None

    def refusal(self, uuid: str, vm_state: str, task: str | None) -> str | None:
        """The message with which a server in this state refuses the action; None if it allows it."""
        if self.vm_states != ("any",) and vm_state not in self.vm_states:
            return f"Cannot '{self.called}' instance {uuid} while it is in vm_state {vm_state}"
        if self.tasks != ("any",) and task is not None and task not in self.tasks:
            return f"Cannot '{self.called}' instance {uuid} while it is in task_state {task}"
        return None


def _read() -> dict[str, ActionExpectation]:
    text = (Path(__file__).parent / "server_actions.txt").read_text()
    lines = [[cell.strip() for cell in line.split("|")] for line in text.splitlines() if not line.startswith("#")]
    found = {}
    for name, called, vm_states, tasks, launched, lock, host, refuses, sets in lines[1:]:
        found[name] = ActionExpectation(
            name, called, tuple(vm_states.split()), tuple(tasks.split()), launched == "yes", lock == "yes", host,
            tuple(refuses.split()), sets or None,
        )  # fmt: skip
    return found


ACTIONS: Final = _read()
