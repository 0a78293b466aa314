"""`kilonova guest`: a simulated guest shuts down, crashes or is paused by itself, as a real one may.

The cloud or agent that has the guest notices within a second; one that does not run, at its next start.
"""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Final

from kilonova.cmd.support import state_dir
from kilonova.core import states
from kilonova.core.errors import NotFound
from kilonova.virt.simulated.store import GuestStore, Incident

INCIDENTS: Final = {
    "shutdown": (states.SHUTDOWN, "shut down by the guest"),
    "crash": (states.CRASHED, "the guest has crashed"),
    "pause": (states.POWER_PAUSED, "paused by the hypervisor"),
}
"""What can happen, with the power state that it leads to and the reason that is told."""


class NoSuchGuest(NotFound):
    code, message = "no_such_guest", "There is no simulated guest of server {server} in {path}."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options."""
    parser.add_argument("server", help="id of the server")
    parser.add_argument("incident", choices=INCIDENTS, help="what happens to its guest")
    state_dir.configure(parser)


def run(arguments: argparse.Namespace) -> int:
    """Have it happen. NoSuchGuest; for an agent of its own, the directory is its `state_path`."""
    path: Path = state_dir.chosen(arguments) / "guests.db"
    if not path.exists():
        raise NoSuchGuest(server=arguments.server, path=path)
    store = GuestStore(str(path))
    try:
        if not store.hosts_of(arguments.server):
            raise NoSuchGuest(server=arguments.server, path=path)
        store.order(Incident(arguments.server, *INCIDENTS[arguments.incident]))
    finally:
        store.close()
    return 0
