"""`kilonova guest`: makes a simulated guest shut down, crash or pause outside the API, as a real guest can.

The cloud or agent that runs the guest notices within a second, or at its next start if it is stopped.
"""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Final

from kilonova.bus.calls import QEMU_DIED
from kilonova.cmd.support import server_names, state_dir
from kilonova.core import states
from kilonova.core.errors import NotFound
from kilonova.virt.simulated.store import GuestStore, Incident

INCIDENTS: Final = {
    "shutdown": (states.SHUTDOWN, "shut down by the guest"),
    "crash": (states.CRASHED, QEMU_DIED),
    "pause": (states.POWER_PAUSED, "paused by the hypervisor"),
}
"""The possible incidents, each with the resulting power state and the reported reason."""


class GuestNotFound(NotFound):
    code, message = "no_such_guest", "There is no simulated guest of server {server} in {path}."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova guest` to its argument parser."""
    parser.add_argument("server", help="id or name of the server")
    parser.add_argument("incident", choices=INCIDENTS, help="event to simulate in the server's guest")
    state_dir.configure(parser)


def run(arguments: argparse.Namespace) -> int:
    """Queue the shutdown, crash or pause for the server's simulated guest.

    Raises GuestNotFound if there is no such guest. For an agent in a separate process, the state directory is the
    agent's `state_path`.
    """
    path: Path = state_dir.get_path(arguments) / "guests.db"
    if not path.exists():
        raise GuestNotFound(server=arguments.server, path=path)
    # An agent's directory has no credentials, so its servers are looked up in the cloud of the OS_* variables.
    cloud = path.parent if (path.parent / "state.json").exists() else None
    server = server_names.resolve(argparse.Namespace(state_dir=cloud, os_cloud=None, region=None), arguments.server)
    store = GuestStore(str(path))
    try:
        if not store.find_hosts(server):
            raise GuestNotFound(server=arguments.server, path=path)
        store.add_incident(Incident(server, *INCIDENTS[arguments.incident]))
    finally:
        store.close()
    return 0
