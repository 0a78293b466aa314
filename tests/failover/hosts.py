"""The compute hosts: their power, their fence device, and the guests that run on them."""

import json
import socketserver
import sqlite3
import sys
import threading
import time
from contextlib import closing

from kilonova.core import states
from tests.failover.history import Fencing, Placements
from tests.failover.network import DATA

_SOCKET = str(DATA / "fence")
_FENCE = "import socket, sys; s = socket.socket(socket.AF_UNIX); s.connect(sys.argv[1]); " \
    "s.sendall(sys.argv[2].encode() + b'\\n'); sys.exit(s.recv(3) != b'off')"  # fmt: skip
FENCING_FILE = json.dumps(
    {"hosts": [{"name": "*", "fence": [{"command": [sys.executable, "-c", _FENCE, _SOCKET, "{host}"]}]}]}
)
_RUNNING = f"SELECT substr(server, 1, 36) FROM guests WHERE power_state IN ({states.RUNNING}, {states.POWER_PAUSED})"


class Host:
    """A machine with an agent of one simulated hypervisor. Its guests run until it is powered off."""

    def __init__(self, network, machine, cell):
        self.name, self.machine, self.cell = machine.name, machine, cell
        self.guest_file = machine.data / "guests.db"
        self.is_off, self._network, self._rules, self._cut_at = False, network, [], None

    def cut_off(self):
        self._rules = [self._network.drop(source=self.machine), self._network.drop(target=self.machine)]
        self._cut_at = time.monotonic()

    def reconnect(self):
        self._network.restore(*self._rules)
        self._rules, self._cut_at = [], None

    @property
    def unreachable_for(self):
        return 0.0 if self._cut_at is None else time.monotonic() - self._cut_at

    def power_off(self):
        self.machine.kill()
        with closing(sqlite3.connect(self.guest_file, timeout=30)) as database, database:
            database.execute(f"UPDATE guests SET power_state = {states.SHUTDOWN} WHERE power_state != {states.NOSTATE}")
        self.is_off = True

    def power_on(self):
        self.is_off = False
        self.machine.start()

    def list_running(self):
        with closing(sqlite3.connect(f"file:{self.guest_file}?mode=ro", uri=True, timeout=30)) as database:
            return sorted({server for (server,) in database.execute(_RUNNING)})


class Observer:
    """Serves the fence device, and records in `history` its use and where guests run.

    while_fencing: called after a host is off, before the conductor learns that.
    """

    def __init__(self, hosts, history):
        self._hosts, self.history, self.while_fencing = {host.name: host for host in hosts}, history, lambda: None
        device = socketserver.ThreadingUnixStreamServer(_SOCKET, lambda connection, *_: self._fence(connection))
        for target in (device.serve_forever, self._watch):
            threading.Thread(target=target, daemon=True).start()

    def _fence(self, connection):
        host = self._hosts[connection.makefile().readline().strip()]
        if not host.is_off:
            self.history.fencings.append(Fencing(time.monotonic(), host.name, host.unreachable_for))
            host.power_off()
            self.while_fencing()
        connection.sendall(b"off")

    def _watch(self):
        """The hosts are read one after the other, so only two equal readings show what ran at one time."""
        while True:
            first, second = ({name: host.list_running() for name, host in self._hosts.items()} for _ in range(2))
            recorded = self.history.placements
            if first == second and (not recorded or recorded[-1].servers != first):
                recorded.append(Placements(time.monotonic(), first))
            time.sleep(0.2)
