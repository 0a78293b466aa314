"""Port forwarding from the host's loopback to floating IPs in 127.0.0.0/8.

Each single TCP port that a security group opens gets a listener. Connections are relayed to the floating IP in the
rootless namespace, so routers and security groups apply as usual.
"""

from __future__ import annotations

import select
import socket
from collections import defaultdict
from contextlib import suppress
from functools import partial
from itertools import zip_longest
from typing import Final

from kilonova.core.concurrency import threads
from kilonova.embedded.network.dataplane import port_forwards_file
from kilonova.embedded.network.dataplane.external_gateway import HOST
from kilonova.embedded.network.dataplane.model import LOOPBACK, Port, Topology
from kilonova.embedded.network.dataplane.port_forwards_file import Forward
from kilonova.embedded.network.dataplane.tcp_server import Listeners, shut_down
from kilonova.rootless.client import RootlessNamespace

_FALLBACK_OFFSET: Final = 20_000  # offset added to a host port that is privileged or in use
_MAX_LISTENERS: Final = 500
_MAX_CONNECTIONS: Final = 128  # to one floating IP
_CHUNK: Final = 128 * 1024
_KEEPALIVE_AFTER: Final = 60  # seconds


def list_desired_forwards(topology: Topology) -> list[Forward]:
    """Return the floating IP ports to forward from the host's loopback, in priority order.

    Only a limited number get a listening socket, so projects are interleaved for fairness.

    High ports come first. A forward of port 22 may fall back to host port 20022, and must not displace a forward of
    port 20022 itself.
    """
    by_project: dict[str, list[Forward]] = defaultdict(list)
    for floating in (floating_ip for router in topology.routers for floating_ip in router.floating):
        if (port := floating.port) and floating.address in LOOPBACK:
            numbers = sorted(_find_open_ports(port), reverse=True)
            by_project[port.project] += [Forward(str(floating.address), number, port.server) for number in numbers]
    return [forward for turn in zip_longest(*by_project.values()) for forward in turn if forward]


def _find_open_ports(port: Port) -> set[int]:
    return {
        rule.low
        for group in port.groups
        for rule in group.rules
        if rule.ingress and rule.version == 4 and rule.protocol == socket.IPPROTO_TCP
        if rule.low and rule.low == rule.high and not rule.remote_group
        if rule.remote is None or any(HOST in prefix for prefix in rule.remote)
    }


class LoopbackForwarder:
    """The forwarder that listens on the host's loopback and relays connections to floating IPs."""

    def __init__(self, rootless: RootlessNamespace) -> None:
        self._rootless = rootless
        self.listeners = Listeners[Forward]("floating-ips", self._relay, lambda to, _: to.address, _MAX_CONNECTIONS)

    def update(self, forwards: list[Forward]) -> None:
        """Open and close listeners to match `forwards`, and write the port forwards file.

        Raises OSError if the file cannot be written.
        """
        sockets, served = self.listeners.sockets, forwards[:_MAX_LISTENERS]
        for forward in sockets.keys() - served:
            self.listeners.remove(forward)
        for forward in served:
            if forward not in sockets and (listener := _listen(forward)):
                self.listeners.add(forward, listener)
        ports = {forward: listener.getsockname()[1] for forward, listener in sockets.items()}
        port_forwards_file.write(
            self._rootless.directory, [entry._replace(host_port=ports.get(entry)) for entry in sorted(forwards)]
        )

    def _relay(self, forward: Forward, client: socket.socket, _peer: str) -> None:
        with self._rootless.connect((forward.address, forward.port)) as guest:
            for end in (client, guest):
                end.settimeout(None)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                end.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_AFTER)
            response_thread = threads.start("floating-ips-answers", partial(_copy, guest, client))
            _copy(client, guest)
            _await_end(client)
            with suppress(OSError):
                guest.shutdown(socket.SHUT_RD)  # an unreachable guest would never close its side
            response_thread.join()


def _listen(forward: Forward) -> socket.socket | None:
    for port in range(forward.port, 2**16, _FALLBACK_OFFSET):
        with suppress(OSError):
            return socket.create_server((forward.address, port))
    return None


def _copy(source: socket.socket, target: socket.socket) -> None:
    """Copy one direction of a connection until EOF, then propagate the EOF."""
    try:
        while data := source.recv(_CHUNK):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        shut_down(source)
        shut_down(target)


def _await_end(connection: socket.socket) -> None:
    """Wait until both directions of a connection have ended."""
    poll = select.poll()
    poll.register(connection, select.POLLHUP)
    poll.poll()
