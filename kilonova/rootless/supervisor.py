"""The supervisor: the process in the rootless namespace that runs programs and opens sockets for clients.

It uses only the standard library, to stay small, and keeps no state in memory, so it may be killed at any time. A
connection carries one request. The supervisor sends one byte to show that it is alive. The client sends a line of JSON,
`[operation, arguments]`, and gets `{"result": …}` or `{"error": …, "errno": …}`. A socket is passed with SCM_RIGHTS.
`client.RootlessNamespace` documents the operations.
"""

from __future__ import annotations

import ctypes
import fcntl
import json
import os
import shlex
import socket
import socketserver
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from kilonova.core import stack_dump
from kilonova.rootless import processes, uplink
from kilonova.rootless.daemons import Daemons, get_namespace_file
from kilonova.rootless.paths import MOUNTS, OUTER_NETWORK, PRIVATE, READY, Layout

_CLONE_NEWNET = 0x40000000
_RTMGRP_LINK = 1
_LIBC = ctypes.CDLL(None, use_errno=True)
_SUPERVISION_INTERVAL = 0.5  # seconds

# lo gives up the rest of 127.0.0.0/8, so that floating IPs in that range can be routed.
_LOOPBACK = "link set lo up\naddress del 127.0.0.1/8 dev lo\naddress add 127.0.0.1/32 dev lo\n"
_IPV4_SWITCHES = ("ip_forward", "conf/all/route_localnet", "conf/default/route_localnet")


def _enter(netns: str | None) -> None:
    """Move the calling thread into a named network namespace. The thread exits after its request."""
    if netns:
        with get_namespace_file(netns).open("rb") as namespace:
            if _LIBC.setns(namespace.fileno(), _CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), f"cannot enter the network namespace {netns}")


def _run(argv: list[str], netns: str | None = None, input: str | None = None, timeout: float = 60) -> str:
    _enter(netns)
    done = subprocess.run(argv, input=input or "", capture_output=True, errors="replace", timeout=timeout)
    if done.returncode:
        raise OSError(f"{shlex.join(argv)} ended with code {done.returncode}: {(done.stderr or done.stdout).strip()}")
    return done.stdout


def _listen(host: str, port: int, netns: str | None) -> socket.socket:
    _enter(netns)
    family, *_, address = socket.getaddrinfo(host, port, flags=socket.AI_NUMERICHOST)[0]
    return socket.create_server(address, family=family)


def _connect(host: str, port: int, netns: str | None, timeout: float) -> socket.socket:
    _enter(netns)
    connection = socket.create_connection((host, port), timeout)
    connection.settimeout(None)
    return connection


def _open_link_events() -> socket.socket:
    events = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
    events.bind((0, _RTMGRP_LINK))
    return events


def _prepare(layout: Layout) -> None:
    """Set up the mounts and networking of a newly created rootless namespace, and mark it as ready.

    If the supervisor dies before that, the namespace is destroyed.
    """
    _run(["mount", "-n", "-t", "tmpfs", "-o", "mode=755", "yard", "/run"])
    for folder in (PRIVATE, Path("/run/netns"), Path("/run/lock")):
        folder.mkdir()
    layout.marker.touch()
    OUTER_NETWORK.touch()
    _run(["mount", "-n", "--bind", f"/proc/{os.getpid()}/ns/net", str(OUTER_NETWORK)])
    for switch in _IPV4_SWITCHES:
        Path("/proc/sys/net/ipv4", switch).write_text("1")
    Path("/proc/sys/net/ipv4/ping_group_range").write_text("0 0")  # for ping under `kilonova inside`
    _run(["ip", "-batch", "-"], input=_LOOPBACK + uplink.IP_COMMANDS)
    MOUNTS.write_text(os.readlink("/proc/self/ns/mnt"))
    READY.write_text(str(processes.find(os.getpid())))


class _RequestHandler(socketserver.StreamRequestHandler):
    server: _Supervisor

    def handle(self) -> None:
        with suppress(ConnectionError):  # the client has gone
            self.wfile.write(b"\n")
            if line := self.rfile.readline():
                self.wfile.write(json.dumps(self._build_response(line)).encode())

    def _build_response(self, line: bytes) -> dict[str, object]:
        try:
            operation, arguments = json.loads(line)
            result = self.server.operations[operation](**arguments)
        except Exception as error:
            return {"error": str(error), "errno": getattr(error, "errno", None)}
        if isinstance(result, socket.socket):
            with result:
                socket.send_fds(self.connection, [b" "], [result.fileno()])
            return {"result": None}
        return {"result": result}


class _Supervisor(socketserver.ThreadingUnixStreamServer):
    daemon_threads = True

    def __init__(self, layout: Layout, listener: socket.socket) -> None:
        super().__init__("", _RequestHandler, bind_and_activate=False)
        self.socket.close()
        self.socket, self._layout, self._daemons = listener, layout, Daemons(layout)
        self._supervised = 0.0
        self.operations: dict[str, Callable[..., object]] = {
            "run": _run,
            "connect": _connect,
            "listen": _listen,
            "link_events": _open_link_events,
            "ensure": self._daemons.ensure,
            "end": self._daemons.stop,
            "signal": self._daemons.signal,
            "daemons": self._daemons.get_pids,
            "identity": READY.read_text,
        }
        self._daemons.ensure("anchor", ["sleep", "infinity"], None, {})  # keeps the namespace alive

    def service_actions(self) -> None:
        now = time.clock_gettime(time.CLOCK_BOOTTIME)
        if now - self._supervised < _SUPERVISION_INTERVAL:
            return
        self._supervised = now
        if not self._layout.directory.exists():  # nobody could find the guests again
            self._layout.clear()
            sys.exit()
        self._daemons.supervise()


def main(directory: str, runtime_dir: str, listener: str) -> None:
    layout = Layout(Path(directory), Path(runtime_dir))
    stack_dump.install()
    os.umask(0o077)
    # systemd-tmpfiles removes no old files from a directory that is locked.
    fcntl.flock(os.open(runtime_dir, os.O_RDONLY), fcntl.LOCK_SH)
    if not layout.marker.exists():
        _prepare(layout)
    _Supervisor(layout, socket.socket(fileno=int(listener))).serve_forever(_SUPERVISION_INTERVAL)


if __name__ == "__main__":
    main(*sys.argv[1:])
