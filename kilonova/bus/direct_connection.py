"""A short connection to a broker without oslo.messaging, which may be Nova's."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import kombu
from amqp.exceptions import AMQPError
from kombu.exceptions import KombuError

from kilonova.bus import amqp
from kilonova.bus.interface import BrokerUnreachable
from kilonova.core.url_masking import mask_transport_url

_TIMEOUT: Final = 10


@contextmanager
def connect(conf: Any, url: str) -> Iterator[Any]:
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
