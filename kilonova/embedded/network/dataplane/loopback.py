"""Offers floating IPs from 127.0.0.0/8 on the host's own loopback, at each single TCP port that their groups open.

A connection is passed on to the floating IP in the yard, so routers and security groups apply to it as to any other.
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
from kilonova.embedded.network.dataplane import forward_list
from kilonova.embedded.network.dataplane.external_gateway import HOST
from kilonova.embedded.network.dataplane.forward_list import Forward
from kilonova.embedded.network.dataplane.listeners import Listeners, hang_up
from kilonova.embedded.network.dataplane.model import LOOPBACK, Port, Topology
from kilonova.rootless.client import Yard

_STEP: Final = 20_000  # is added to a port that is privileged or taken
_MOST_LISTENERS: Final = 500
_MOST_CONNECTIONS: Final = 128  # to one floating IP
_CHUNK: Final = 128 * 1024
_KEEPALIVE_AFTER: Final = 60  # seconds


def wanted(topology: Topology) -> list[Forward]:
    """What should be offered. Projects take turns, since only the first are served.

    High ports come first, so that 22 does not take the place of 20022.
    """
    by_project: dict[str, list[Forward]] = defaultdict(list)
    for floating in (one for router in topology.routers for one in router.floating):
        if (port := floating.port) and floating.address in LOOPBACK:
            numbers = sorted(_open_ports(port), reverse=True)
            by_project[port.project] += [Forward(str(floating.address), number, port.server) for number in numbers]
    return [forward for turn in zip_longest(*by_project.values()) for forward in turn if forward]


def _open_ports(port: Port) -> set[int]:
    return {
        rule.low
        for group in port.groups
        for rule in group.rules
        if rule.ingress and rule.version == 4 and rule.protocol == socket.IPPROTO_TCP
        if rule.low and rule.low == rule.high and not rule.remote_group
        if rule.remote is None or any(HOST in prefix for prefix in rule.remote)
    }


class Loopback:
    """The listening sockets on the host."""

    def __init__(self, yard: Yard) -> None:
        self._yard = yard
        self.listeners = Listeners[Forward]("floating-ips", self._relay, lambda to, _: to.address, _MOST_CONNECTIONS)

    def update(self, forwards: list[Forward]) -> None:
        """Offer these and no others, and list them. Raises OSError if the list cannot be written."""
        sockets, served = self.listeners.sockets, forwards[:_MOST_LISTENERS]
        for forward in sockets.keys() - served:
            self.listeners.remove(forward)
        for forward in served:
            if forward not in sockets and (listener := _listen(forward)):
                self.listeners.add(forward, listener)
        ports = {forward: listener.getsockname()[1] for forward, listener in sockets.items()}
        forward_list.write(self._yard.directory, [one._replace(host_port=ports.get(one)) for one in sorted(forwards)])

    def _relay(self, forward: Forward, client: socket.socket, _peer: str) -> None:
        with self._yard.connect((forward.address, forward.port)) as guest:
            for end in (client, guest):
                end.settimeout(None)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                end.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEPALIVE_AFTER)
            answers = threads.start("floating-ips-answers", partial(_copy, guest, client))
            _copy(client, guest)
            _await_end(client)
            with suppress(OSError):
                guest.shutdown(socket.SHUT_RD)  # a guest that is cut off would never end its half
            answers.join()


def _listen(forward: Forward) -> socket.socket | None:
    for port in range(forward.port, 2**16, _STEP):
        with suppress(OSError):
            return socket.create_server((forward.address, port))
    return None


def _copy(source: socket.socket, target: socket.socket) -> None:
    """Pass on one direction of a connection, and its end."""
    try:
        while data := source.recv(_CHUNK):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        hang_up(source)
        hang_up(target)


def _await_end(connection: socket.socket) -> None:
    """Wait until both directions of a connection have ended."""
    poll = select.poll()
    poll.register(connection, select.POLLHUP)
    poll.poll()
