"""Creates the ports of servers that are built at the same time in bulk, which saves Neutron a sixth of its work.

A request is sent at once if no other with its key is under way. Otherwise it collects further servers until it is full,
or until the others have ended. So a single server never waits, and Neutron still gets work for several processes.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import Future
from dataclasses import field
from typing import Final

from kilonova.clients.network import Network
from kilonova.clients.rest import Doc
from kilonova.core.concurrency import run_token
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Forbidden, Invalid, NotFound, OverQuota

MAX_SERVERS: Final = 4
"""Servers in one request. Larger ones save hardly more, and take longer: one process creates their ports in turn."""
MAX_WAIT_S: Final = 2.0
"""Seconds for which a request waits for others, one of which may hang."""
_REFUSALS: Final = (Conflict, Forbidden, Invalid, NotFound, OverQuota)


@dataclass(slots=True)
class _Batch:
    """One request. servers: the bodies of each server's ports."""

    servers: list[Sequence[Doc]] = field(default_factory=list)
    ports: Future[list[Doc]] = field(default_factory=Future)


def create_alone(network: Network, bodies: Sequence[Doc]) -> list[Doc]:
    """Create ports in a request of their own, all or none. Raises the errors of `Network.create_port`."""
    return [network.create_port(bodies[0])] if len(bodies) == 1 else network.create_ports(list(bodies))


class PortBatches:
    """The bulk requests of a process that are being collected or sent."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._collecting: dict[str, _Batch] = {}
        self._sending: Counter[str] = Counter()

    def create(self, network: Network, key: str, bodies: Sequence[Doc]) -> list[Doc]:
        """Create the ports of one server, perhaps together with those of other servers that have the same key.

        Raises the errors of `Network.create_port`. A refusal concerns these ports, and none of them exists then. After
        any other error they may exist.
        """
        batch, is_sender = self._join(key, bodies)
        if is_sender:
            self._send(network, key, batch)
        try:
            if not is_sender:
                with run_token.release():
                    batch.ports.exception()  # waits for the response
            return [port for port in batch.ports.result() if port["device_id"] == bodies[0]["device_id"]]
        except _REFUSALS:
            if len(batch.servers) == 1:
                raise
        return create_alone(network, bodies)  # addresses or quota may suffice for some of the servers

    def _join(self, key: str, bodies: Sequence[Doc]) -> tuple[_Batch, bool]:
        """Add a server to a batch. The first server is its sender, for which this returns when the batch is due."""
        with self._changed:
            batch = self._collecting.setdefault(key, _Batch())
            batch.servers.append(bodies)
            is_sender = len(batch.servers) == 1
            if len(batch.servers) == MAX_SERVERS or (is_sender and not self._sending[key]):
                self._close(key, batch)
                return batch, is_sender
        if is_sender:
            with run_token.release(), self._changed:
                self._changed.wait_for(
                    lambda: self._collecting.get(key) is not batch or not self._sending[key], MAX_WAIT_S
                )
                self._close(key, batch)
        return batch, is_sender

    def _close(self, key: str, batch: _Batch) -> None:
        if self._collecting.get(key) is batch:
            del self._collecting[key]
            self._sending[key] += 1
            self._changed.notify_all()

    def _send(self, network: Network, key: str, batch: _Batch) -> None:
        try:
            batch.ports.set_result(create_alone(network, [body for bodies in batch.servers for body in bodies]))
        except BaseException as error:  # every server of the batch raises it
            batch.ports.set_exception(error)
        with self._changed:
            self._sending -= Counter([key])
            self._changed.notify_all()
