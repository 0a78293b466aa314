"""Another poll interval and executor for oslo.messaging, and checks of its consumers and URLs.

They use private parts of the library, which `tests/unit/test_private_library_apis.py` checks. The wire format is
unchanged.
"""

from __future__ import annotations

from typing import Any, Final

from oslo_messaging._drivers import amqpdriver, common
from oslo_messaging.rpc.server import RPCServer

from kilonova.core import ids
from kilonova.core.concurrency.pool import Pool

HANDLER_STOP_TIMEOUT: Final = 30.0  # seconds
_FIRST_POLL_TIMEOUT: Final = 0.5
"""Seconds for which a consumer waits after a message. The library begins with 1 ms and doubles that, to send pending
acknowledgements. But RPC messages are acknowledged on arrival, and any new message ends the wait."""


def poll_less_often() -> None:
    """Keep the consumers of this process from waking up many times after each message."""
    amqpdriver.ACK_REQUEUE_EVERY_SECONDS_MIN = _FIRST_POLL_TIMEOUT


class _Executor:
    """A replacement for futurist's executor, which keeps a process from exiting while a handler hangs."""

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

    @property
    def is_consuming(self) -> bool:
        """Whether the server receives the messages of its queues."""
        return self.listener is not None and bool(self.listener._poll_style_listener.conn.is_consuming)


def send_to_self(transport: Any, timeout: float, retry: int | None) -> None:
    """Send an empty reply to the transport's own reply queue, and wait `timeout` seconds for it.

    Raises oslo.messaging's errors.
    """
    driver, key = transport._driver, ids.secret_bytes(16).hex()
    queue = driver._get_reply_q()
    message = common.serialize_msg({"result": None, "failure": None, "ending": True, "_msg_id": key})
    waiter = driver._waiter
    waiter.listen(key)
    try:
        with driver._get_connection(common.PURPOSE_SEND, retry) as connection:
            connection.topic_send("", queue, message, timeout=timeout, retry=retry)
        waiter.waiters.get(key, timeout)
    finally:
        waiter.unlisten(key)


def check_query(options: Any, url: Any) -> None:
    """Parse the query of a transport URL as the driver does when it is created. Raises ValueError and `cfg.Error`."""
    common.ConfigOptsProxy(options, url, "oslo_messaging_rabbit")
