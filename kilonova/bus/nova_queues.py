"""The queues at which Nova's compute services listen. Functions raise BrokerUnreachable and ConfigError."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

from amqp.exceptions import NotFound

from kilonova.bus.direct_connection import connect

_QUEUE: Final = "compute.{}"


def list_listening(conf: Any, url: str, hosts: Iterable[str]) -> list[str]:
    """Return those hosts whose nova-compute listens at a broker."""
    found = []
    with connect(conf, url) as connection:
        for host in hosts:
            with suppress(NotFound), connection.channel() as channel:
                if channel.queue_declare(_QUEUE.format(host), passive=True).consumer_count:
                    found.append(host)
    return found


def purge(conf: Any, url: str, host: str) -> None:
    """Delete the messages that wait for a host's nova-compute."""
    with connect(conf, url) as connection, suppress(NotFound), connection.channel() as channel:
        channel.queue_purge(_QUEUE.format(host))
