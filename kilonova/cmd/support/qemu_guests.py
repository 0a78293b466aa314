"""Helpers that let commands count and stop the QEMU guests of a state directory.

Imports are lazy, so a simulated cloud loads no QEMU code.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from kilonova.cmd.support import state_dir
from kilonova.conf.all_in_one import NAMESPACE_DIR, QEMU
from kilonova.core.errors import Conflict, Unavailable
from kilonova.core.humanize import format_count

if TYPE_CHECKING:
    from kilonova.rootless.client import RootlessNamespace


class GuestsAreSimulated(Conflict):
    code = "guests_are_simulated"
    message = "The guests of the cloud in {path} are simulated. This command needs `kilonova up --guests qemu`."


class GuestsUnreachable(Unavailable):
    code, message = "guests_unreachable", "The guests of the cloud in {path} cannot be reached: {reason}."


def are_enabled(path: Path) -> bool:
    """Return whether the cloud in a state directory uses QEMU guests."""
    return (path / NAMESPACE_DIR).exists() and state_dir.read_stored_state(path).get("guests") == QEMU


@contextmanager
def open_namespace(path: Path) -> Iterator[RootlessNamespace]:
    """Yield the unprivileged (rootless) Linux namespace in which a state directory's QEMU guests run.

    Raises GuestsAreSimulated if the cloud has no QEMU guests. An OSError is converted to GuestsUnreachable.
    """
    if not are_enabled(path):
        raise GuestsAreSimulated(path=str(path))
    from kilonova.rootless.client import RootlessNamespace

    try:
        yield RootlessNamespace(path / NAMESPACE_DIR)
    except OSError as error:
        raise GuestsUnreachable(path=str(path), reason=str(error).rstrip(".")) from error


def count_running(path: Path) -> int:
    """Return the number of running or paused guests."""
    from kilonova.rootless import libvirtd

    with open_namespace(path) as namespace:
        return libvirtd.count_guests(namespace)


def release_if_idle(path: Path) -> list[str]:
    """Destroy the QEMU guests' Linux namespace if no guest runs; otherwise return a notice that they still run.

    Call it after the control plane has stopped.
    """
    if count := count_running(path):
        verb, them = ("keeps", "it") if count == 1 else ("keep", "them")
        return [
            f"{format_count(count, 'guest')} {verb} running. To end {them}: "
            f"{state_dir.format_down_command(path)} --guests"
        ]
    with open_namespace(path) as namespace:
        namespace.destroy()
    return []


def stop_all(path: Path, timeout: float) -> list[str]:
    """Shut down a stopped cloud's guests, destroy their daemons and networks, and return lines to print."""
    count = forced = count_running(path)
    with open_namespace(path) as namespace:
        if count:
            from kilonova.all_in_one.qemu_guests import shut_down

            shut_down(namespace, state_dir.read_stored_state(path)["hosts"], timeout)
            forced = count_running(path)
        namespace.destroy()
    lines = [f"Ended {format_count(count, 'guest')}. Disks are kept." if count else "No guest was running."]
    if forced:
        lines.append(f"{forced} did not shut down in {timeout:g} seconds and had to be switched off.")
    return lines
