"""Cheaper ways through oslo.messaging for the usual message. They change neither queues nor the wire format.

They use private parts of the library, which `tests/unit/test_private_library_apis.py` checks.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from oslo_messaging._drivers import amqpdriver, common, impl_rabbit
from oslo_messaging.rpc.server import RPCServer

from kilonova.core.concurrency.pool import Pool

HANDLER_STOP_TIMEOUT: Final = 30.0  # seconds
_FIRST_POLL_TIMEOUT: Final = 0.5
"""Seconds for which a consumer waits after a message. The library begins with 1 ms and doubles that, to send pending
acknowledgements. But RPC messages are acknowledged on arrival, and any new message ends the wait."""


def apply(transport: Any) -> None:
    """Make an RPC transport, which has not connected yet, use the shortcuts."""
    amqpdriver.ACK_REQUEUE_EVERY_SECONDS_MIN = _FIRST_POLL_TIMEOUT
    transport._driver._connection_pool.connection_cls = _Connection


class _Connection(impl_rabbit.Connection):  # type: ignore[misc]  # the library has no types
    """A connection that sets up kombu's retries only after an error. They define a class for each message."""

    def ensure(self, method: Callable[[], object], *arguments: Any, **options: Any) -> None:
        """Call a function that uses the channel, and reconnect and retry as the library does if it fails."""
        pending: list[Exception] = []
        if self.channel is not None and self.connection.connected:
            try:
                method()
                return
            except common.Timeout:
                raise
            except Exception as error:
                pending.append(error)

        def resume() -> None:
            if pending:
                raise pending.pop()
            method()

        super().ensure(resume, *arguments, **options)


class _Executor:
    """The part of futurist's executor that an RPC server uses, without its statistics and its polling threads."""

    def __init__(self, max_workers: int) -> None:
        self._pool = Pool("rpc", max_workers)
        self.submit = self._pool.submit

    def shutdown(self, wait: bool) -> None:
        """Stop the threads once the queued and running handlers have ended."""
        self._pool.close(HANDLER_STOP_TIMEOUT if wait else 0.0)


class Server(RPCServer):  # type: ignore[misc]
    """An RPC server whose handlers run in one of Kilonova's thread pools."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._executor_cls = _Executor
