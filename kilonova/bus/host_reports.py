"""Leaves a host's latest report at a broker, where a controller can read it any number of times.

Before a takeover, Nova's broker is all that a compute host and a controller share. Each host has a queue there that
holds one message. The queue disappears when it has been unused for 90 days.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

import kombu
from amqp.exceptions import AMQPError, NotFound
from kombu.exceptions import KombuError

from kilonova.bus import amqp
from kilonova.bus.interface import BrokerUnreachable
from kilonova.core.url_masking import mask_transport_url

_QUEUE: Final = "kilonova.host_check.{}"
_NOVAS_QUEUE: Final = "compute.{}"
_ARGUMENTS: Final = {"x-queue-type": "classic", "x-max-length": 1, "x-expires": 90 * 24 * 3600 * 1000}
_TIMEOUT: Final = 10


def send(conf: Any, host: str, report: bytes) -> None:
    """Replace a host's report at the configured broker. Raises BrokerUnreachable and ConfigError."""
    with _connect(conf, conf.transport_url) as connection:
        queue = kombu.Queue(_QUEUE.format(host), durable=True, queue_arguments=_ARGUMENTS)
        connection.Producer().publish(
            report, routing_key=queue.name, declare=[queue], content_type="application/json", content_encoding="binary",
            delivery_mode="persistent",
        )  # fmt: skip


def read(conf: Any, url: str, hosts: Iterable[str]) -> dict[str, bytes]:
    """Return the reports that a broker has of these hosts. Raises BrokerUnreachable and ConfigError."""
    found = {}
    with _connect(conf, url) as connection:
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


def list_with_nova_compute(conf: Any, url: str, hosts: Iterable[str]) -> list[str]:
    """Return those hosts whose nova-compute listens at a broker. Raises BrokerUnreachable and ConfigError."""
    found = []
    with _connect(conf, url) as connection:
        for host in hosts:
            with suppress(NotFound), connection.channel() as channel:
                if channel.queue_declare(_NOVAS_QUEUE.format(host), passive=True).consumer_count:
                    found.append(host)
    return found


@contextmanager
def _connect(conf: Any, url: str) -> Iterator[Any]:
    """Yield a connection to the first node of a cluster that accepts one, with the TLS options of oslo.messaging."""
    options = amqp.build_messaging_options(conf, url)
    parsed, rabbit = amqp.parse_url(options), options.oslo_messaging_rabbit
    reason = "it names no host"
    for node in parsed.hosts:
        connection = kombu.Connection(
            node.hostname,
            node.username,
            node.password,
            parsed.virtual_host or "/",
            node.port,
            ssl=_get_tls_options(rabbit, node.hostname),
            transport="pyamqp",
            login_method=rabbit.rabbit_login_method,
            connect_timeout=_TIMEOUT,
            transport_options={"confirm_publish": True, "read_timeout": _TIMEOUT, "write_timeout": _TIMEOUT},
        )
        try:
            connection.ensure_connection(max_retries=0)
        except (AMQPError, KombuError, OSError) as error:
            reason = str(error)
            continue
        try:
            with connection:
                yield connection
        except (AMQPError, KombuError, OSError) as error:
            reason = str(error)
            break
        return
    raise BrokerUnreachable(brokers=mask_transport_url(url), reason=reason)


def _get_tls_options(rabbit: Any, hostname: str) -> dict[str, Any] | bool:
    if not rabbit.ssl:
        return False
    files = {"keyfile": rabbit.ssl_key_file, "certfile": rabbit.ssl_cert_file, "ca_certs": rabbit.ssl_ca_file}
    checks = {"cert_reqs": ssl.CERT_REQUIRED, "server_hostname": hostname} if rabbit.ssl_ca_file else {}
    return {name: path for name, path in files.items() if path} | checks or True
