"""The real guests of a state directory, for commands. A simulated cloud loads none of the code behind this module."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from kilonova.cmd.support import state_dir
from kilonova.conf.all_in_one import QEMU, YARD_DIR
from kilonova.core.errors import Conflict, Unavailable
from kilonova.core.wording import counted

if TYPE_CHECKING:
    from kilonova.rootless.client import RootlessNamespace


class GuestsAreSimulated(Conflict):
    code = "guests_are_simulated"
    message = "The guests of the cloud in {path} are simulated. This command needs `kilonova up --guests qemu`."


class GuestsUnreachable(Unavailable):
    code, message = "guests_unreachable", "The guests of the cloud in {path} cannot be reached: {reason}."


def are_in(path: Path) -> bool:
    """Return whether the directory has a cloud with real guests."""
    return (path / YARD_DIR).exists() and state_dir.remembered(path).get("guests") == QEMU


@contextmanager
def yard_of(path: Path) -> Iterator[RootlessNamespace]:
    """The namespace of the guests. Raises GuestsAreSimulated, and GuestsUnreachable in the place of an OSError."""
    if not are_in(path):
        raise GuestsAreSimulated(path=str(path))
    from kilonova.rootless.client import RootlessNamespace

    try:
        yield RootlessNamespace(path / YARD_DIR)
    except OSError as error:
        raise GuestsUnreachable(path=str(path), reason=str(error).rstrip(".")) from error


def running(path: Path) -> int:
    """How many guests run or are paused."""
    from kilonova.rootless import libvirtd

    with yard_of(path) as yard:
        return libvirtd.count_guests(yard)


def leave(path: Path) -> list[str]:
    """After the control plane has stopped: say which guests go on. Without guests, end their daemons and networks."""
    if count := running(path):
        verb, them = ("keeps", "it") if count == 1 else ("keep", "them")
        return [f"{counted(count, 'guest')} {verb} running. To end {them}: {state_dir.down_command(path)} --guests"]
    with yard_of(path) as yard:
        yard.destroy()
    return []


def end(path: Path, timeout: float) -> list[str]:
    """Shut the guests of a stopped cloud down, end their daemons and networks, and say what happened."""
    count = forced = running(path)
    with yard_of(path) as yard:
        if count:
            from kilonova.wiring.standalone.qemu_guests import shut_down

            shut_down(yard, state_dir.remembered(path)["hosts"], timeout)
            forced = running(path)
        yard.destroy()
    lines = [f"Ended {counted(count, 'guest')}. Disks are kept." if count else "No guest was running."]
    if forced:
        lines.append(f"{forced} did not shut down in {timeout:g} seconds and had to be switched off.")
    return lines
