"""The choice of a node of the broker's cluster. All connections of a transport use one node, and leave it together.

In the libraries each connection has its own position in the list of nodes, and a consumer advances it three times per
attempt, so that with three nodes it never leaves a silent one. Nor can a consumer tell that its node is cut off from
the cluster: only a publisher notices that, by the missing confirmation.

This uses private parts of the libraries, which `tests/unit/test_private_library_apis.py` checks.
"""

from __future__ import annotations

import copy
import threading
from collections.abc import Iterator
from functools import partial
from typing import Any, Final

import kombu
from kombu.exceptions import OperationalError
from oslo_messaging import TransportOptions
from oslo_messaging._drivers import common, impl_rabbit

from kilonova.bus import amqp_timeouts
from kilonova.core import clock

CONNECT_TIMEOUT: Final = 5.0
"""Seconds for each step of opening a connection."""
_POLL_TIMEOUT: Final = 5.0  # the longest time for which oslo.messaging polls a consumer's connection at once


class ExpiringOptions(TransportOptions):  # type: ignore[misc]
    """The options of a call whose request the broker discards after `seconds`, when its caller has given up."""

    def __init__(self, seconds: float) -> None:
        super().__init__(at_least_once=True)
        self.seconds = seconds


class Nodes:
    """The nodes of one transport, and the one in use. Thread-safe.

    current: the number of changes so far, and the URL of the node in use; empty if there is only one.
    confirmed_at: the monotonic time at which the broker last confirmed a message.
    is_closed: set it before closing the transport. It ends the attempts to connect, which have no other limit.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._cycle: Iterator[str] | None = None
        self.current, self.confirmed_at, self.is_closed = (0, ""), clock.monotonic(), False

    def join(self, connection: kombu.Connection) -> None:
        """Take the list of nodes and the failover strategy from the transport's first connection."""
        with self._lock:
            if self._cycle is None and connection.alt:
                self._cycle = connection.failover_strategy(connection.alt)
                self.current = 0, next(self._cycle)

    def leave(self, node: tuple[int, str]) -> None:
        """Go on to the next node, unless another connection has already done so since `node` was current."""
        with self._lock:
            if self._cycle is not None and node == self.current:
                self.current = node[0] + 1, next(self._cycle)


class _KombuConnection(kombu.Connection):  # type: ignore[misc]
    """A connection to the current node.

    received_at: the monotonic time of the last delivery, or else of connecting.
    """

    def __init__(self, url: str, plain: kombu.Connection, nodes: Nodes, *, consumes: bool) -> None:
        kept = ("ssl", "login_method", "heartbeat", "failover_strategy", "transport_options")
        super().__init__(url, connect_timeout=CONNECT_TIMEOUT, **{name: getattr(plain, name) for name in kept})
        self.bindings: set[tuple[str, str, str]] | None = set() if consumes else None
        self.received_at = clock.monotonic()
        self._nodes, self._node = nodes, nodes.current
        nodes.join(self)

    @property
    def is_left_behind(self) -> bool:
        """Whether the transport has gone on to another node."""
        return self._node[1] != self._nodes.current[1]

    def create_transport(self) -> amqp_timeouts.Transport:
        return amqp_timeouts.Transport(client=self)

    def completes_cycle(self, _retries: int) -> bool:
        return True  # kombu pauses after a cycle, and each attempt is one

    def maybe_switch_next(self) -> None:
        self._nodes.leave(self._node)
        self.collect()  # kombu would wait for the node's consent to close the connection

    def drain_events(self, **options: Any) -> None:
        super().drain_events(**options)
        self.received_at = clock.monotonic()

    def _establish_connection(self) -> Any:
        """Try the nodes in turn. The attempt ends at the first timeout, because an API client may be waiting."""
        began = clock.monotonic()
        for _ in self.alt[1:]:
            try:
                return self._connect_to_current()
            except self.recoverable_connection_errors:
                if clock.monotonic() - began >= CONNECT_TIMEOUT:
                    raise
        return self._connect_to_current()

    def _connect_to_current(self) -> Any:
        self.collect()
        if self._nodes.is_closed:
            raise OperationalError("the transport is closed")  # kombu does not retry after this error
        self._node = self._nodes.current
        if self._node[1]:
            self.switch(self._node[1])
            self.ssl: Any = copy.copy(self.ssl)  # kombu writes the node's name into it
        try:
            connection = super()._establish_connection()
        except Exception:
            self._nodes.leave(self._node)
            raise
        self.received_at = clock.monotonic()
        return connection


class _Connection(impl_rabbit.Connection):  # type: ignore[misc]
    """oslo.messaging's connection, on a `_KombuConnection`."""

    connection: Any

    def __init__(self, nodes: Nodes, setup_retries: int | None, *arguments: Any, retry: int | None = None) -> None:
        self._nodes, self._setup_retries, self._polled_at = nodes, setup_retries, clock.monotonic()
        super().__init__(*arguments, retry=setup_retries if retry is None else retry)

    @property
    def is_consuming(self) -> bool:
        """Whether the connection is open, the broker has accepted its consumers, and its thread polls it."""
        is_polled = clock.monotonic() - self._polled_at < _POLL_TIMEOUT + self._timeout
        return is_polled and self._has_channel and not self._new_tags

    @property
    def _timeout(self) -> float:
        return amqp_timeouts.get_timeout(self.heartbeat_timeout_threshold)

    @property
    def _has_channel(self) -> bool:
        return bool(getattr(getattr(self.channel, "connection", None), "connected", False))

    def ensure_connection(self) -> None:
        if self._nodes.is_closed and getattr(self, "_heartbeat_thread", None):
            self._heartbeat_exit_event.set()  # the library does not close a connection that was in use
            return
        if not isinstance(self.connection, _KombuConnection):  # the constructor has just created it
            consumes = self.purpose == common.PURPOSE_LISTEN
            self.connection = _KombuConnection(self._url, self.connection, self._nodes, consumes=consumes)
        elif not self.connection.connected:
            self.connection.maybe_switch_next()
        super().ensure_connection()

    def topic_send(self, *arguments: Any, **options: Any) -> None:
        if isinstance(options.get("transport_options"), ExpiringOptions):
            options["timeout"] = options["transport_options"].seconds
        super().topic_send(*arguments, **options)

    def ensure(self, *arguments: Any, **options: Any) -> Any:
        """Follow the transport to its current node, unless messages still arrive here, and then do the work."""
        self._polled_at, is_sender = clock.monotonic(), self.purpose == common.PURPOSE_SEND
        is_idle = is_sender or self._polled_at - self.connection.received_at > self._timeout
        # kombu also reconnects by itself, which leaves the consumers on a channel of the closed connection.
        if (is_idle and self.connection.is_left_behind) or (self.channel is not None and not self._has_channel):
            self.connection.collect()
            if is_sender:
                self._set_current_channel(None)
        if not is_sender and not self._consumers:
            options.setdefault("retry", self._setup_retries)
        result = super().ensure(*arguments, **options)
        if is_sender:
            self._nodes.confirmed_at = clock.monotonic()
        return result


def install(transport: Any, setup_retries: int | None = None) -> Nodes:
    """Make a transport that has not connected yet use these connections, and return its nodes.

    setup_retries: limits the attempts to create a consumer, such as that of the replies; None waits for the broker.
    """
    nodes = Nodes()
    transport._driver._connection_pool.connection_cls = partial(_Connection, nodes, setup_retries)
    return nodes
