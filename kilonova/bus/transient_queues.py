"""Workarounds for transient (non-durable) queues: RabbitMQ 4.3 rejects them, and oslo.messaging retries forever."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

from amqp.exceptions import AMQPError, InternalError

from kilonova.core import ids

_FEATURE: Final = "transient_nonexcl_queues"


def are_rejected(transport: Any, retry: int | None = None) -> bool:
    """Return whether the broker rejects transient queues, by declaring a probe queue.

    retry: the number of connection retries; None waits for the broker indefinitely.
    """
    connection = transport._driver._connection_pool.create("listen", retry=retry)  # not from the pool: it may break
    name = f"probe_{ids.new_hex()}"
    try:
        connection.channel.queue_declare(name, durable=False, arguments={"x-expires": 60_000})
        connection.channel.queue_delete(name)
    except InternalError as error:
        if _FEATURE not in str(error):
            raise
        return True
    finally:
        with suppress(AMQPError, OSError):
            connection.close()
    return False


def disable_fanout(transport: Any) -> None:
    """Stop a transport's RPC servers from declaring fanout queues, which Kilonova does not use.

    oslo.messaging gives the shared fanout exchange the durability of the reply queues. Processes with different
    durability settings would therefore conflict over that exchange.
    """
    connect = transport._driver._get_connection

    def without_fanout(*arguments: Any, **options: Any) -> Any:
        connection = connect(*arguments, **options)
        connection.declare_fanout_consumer = lambda _topic, _callback: None
        return connection

    transport._driver._get_connection = without_fanout
