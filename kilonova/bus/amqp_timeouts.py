"""A py-amqp connection that waits for no response for ever.

The library limits single reads at most. A node that has lost the majority of its cluster keeps sending heartbeats, and
never confirms a message.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

from amqp import spec
from amqp.exceptions import ConnectionForced
from kombu.transport import pyamqp

from kilonova.core import clock

_WITHOUT_HEARTBEATS: Final = 60.0  # seconds
_PATIENCE: Final = 4  # times the timeout: creating a queue is slow while thousands of agents connect


def get_timeout(heartbeat: float | None) -> float:
    """Return the seconds to wait for a silent broker, or for its confirmation, given `heartbeat_timeout_threshold`."""
    return heartbeat if heartbeat and heartbeat > 0 else _WITHOUT_HEARTBEATS


class _Channel(pyamqp.Channel):  # type: ignore[misc]
    def wait(self, method: Any, *arguments: Any, **options: Any) -> Any:
        if self.connection is None:
            return super().wait(method, *arguments, **options)  # raises the library's error
        is_confirmation = isinstance(method, list) and spec.Basic.Ack in method
        with self.connection.limit_wait(1 if is_confirmation else _PATIENCE):
            return super().wait(method, *arguments, **options)

    def queue_bind(self, queue: str, exchange: str = "", routing_key: str = "", **options: Any) -> None:
        """Bind a queue. A consumer that reconnects does not wait for that, because the binding usually exists.

        With Mnesia, binding blocks until the cluster has excluded a silent node, which takes a minute.
        """
        known, binding = self.connection.client.bindings, (queue, exchange, routing_key)
        if known is not None and binding in known:
            pyamqp.Channel.queue_bind(self.connection.channel(), *binding, **options | {"nowait": True})
            return
        super().queue_bind(*binding, **options)
        if known is not None:
            known.add(binding)


class _Connection(pyamqp.Connection):  # type: ignore[misc]
    Channel = _Channel
    _wait: tuple[float, int] | None = None  # its start on the monotonic clock, and its factor

    @contextmanager
    def limit_wait(self, factor: int) -> Iterator[None]:
        """End the connection if the block still waits for the broker after `factor` times the timeout.

        The factor does not apply to a node that the transport's other connections have left.
        """
        before, self._wait = self._wait, (clock.monotonic(), factor)
        try:
            yield
        finally:
            self._wait = before

    def wait(self, *arguments: Any, **options: Any) -> Any:
        with self.limit_wait(1):
            return super().wait(*arguments, **options)

    def blocking_read(self, timeout: float | None = None) -> Any:
        if self._wait is None:
            return super().blocking_read(timeout)
        (began, factor), limit = self._wait, get_timeout(self.client_heartbeat)
        if (left := began + limit * (1 if self.client.is_left_behind else factor) - clock.monotonic()) > 0:
            with suppress(TimeoutError):
                is_complete = super().blocking_read(min(left, limit))
                if not is_complete:  # such as a heartbeat; the broker expects some too
                    self.heartbeat_tick()
                return is_complete
        self.collect()
        raise ConnectionAbortedError("the broker does not respond")

    def heartbeat_tick(self, rate: int = 2) -> None:
        try:
            super().heartbeat_tick(rate)
        except ConnectionForced:
            self.collect()  # oslo.messaging would take it for connected, and go on using it
            raise

    def collect(self) -> None:
        if self._transport is not None and self._transport.sock is not None:
            with suppress(OSError):  # so that TLS does not wait for the broker's last message
                socket.socket.shutdown(self._transport.sock, socket.SHUT_RDWR)
        super().collect()


class Transport(pyamqp.Transport):  # type: ignore[misc]
    """kombu's transport with these connections.

    Its client needs `is_left_behind`, and `bindings`: a consumer's set for the bindings that it has made, or else None.
    """

    Connection = _Connection
