"""Leaves a host's latest report at a broker, where a controller can read it any number of times.

Before a takeover, Nova's broker is all that a compute host and a controller share. Each host has a queue there that
holds one message. The queue disappears when it has been unused for 90 days.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

import kombu
from amqp.exceptions import NotFound

from kilonova.bus.direct_connection import connect

_QUEUE: Final = "kilonova.host_check.{}"
_ARGUMENTS: Final = {"x-queue-type": "classic", "x-max-length": 1, "x-expires": 90 * 24 * 3600 * 1000}


def send(conf: Any, host: str, report: bytes) -> None:
    """Replace a host's report at the configured broker. Raises BrokerUnreachable and ConfigError."""
    with connect(conf, conf.transport_url) as connection:
        queue = kombu.Queue(_QUEUE.format(host), durable=True, queue_arguments=_ARGUMENTS)
        connection.Producer().publish(
            report, routing_key=queue.name, declare=[queue], content_type="application/json", content_encoding="binary",
            delivery_mode="persistent",
        )  # fmt: skip


def read(conf: Any, url: str, hosts: Iterable[str]) -> dict[str, bytes]:
    """Return the reports that a broker has of these hosts. Raises BrokerUnreachable and ConfigError."""
    found = {}
    with connect(conf, url) as connection:
        for host in hosts:
            try:
                with connection.channel() as channel:
                    message = channel.basic_get(_QUEUE.format(host))
                    if message is not None:
                        found[host] = bytes(message.body)
                        channel.basic_reject(message.delivery_tag, requeue=True)
            except NotFound:
                continue
    return found
