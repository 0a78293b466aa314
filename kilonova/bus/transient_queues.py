"""Queues that are not durable. RabbitMQ refuses them since 4.3, and oslo.messaging then tries again for ever."""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

from amqp.exceptions import AMQPError, InternalError

from kilonova.core import ids

_FEATURE: Final = "transient_nonexcl_queues"


def are_refused(transport: Any, retry: int | None = None) -> bool:
    """Return whether the broker refuses such a queue.

    retry: how often to try again to connect; None waits for the broker.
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


def leave_out_fanout(transport: Any) -> None:
    """Keep the servers of a transport from declaring fanout queues, which Kilonova does not use.

    Their exchange is durable or not as the reply queues are, so processes that differ in this could not run together.
    """
    connect = transport._driver._get_connection

    def without_fanout(*arguments: Any, **options: Any) -> Any:
        connection = connect(*arguments, **options)
        connection.declare_fanout_consumer = lambda _topic, _callback: None
        return connection

    transport._driver._get_connection = without_fanout
