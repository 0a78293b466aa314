"""The HTTP server's limits and timeouts, from `[http]` and `[oslo_middleware]`."""

from __future__ import annotations

import resource
import ssl
from typing import Any, NoReturn

from kilonova.conf.load import ConfigError
from kilonova.conf.settings import get_default, option, read_settings
from kilonova.core.data_classes import dataclass


@dataclass(frozen=True, slots=True)
class ServerSettings:
    """The limits and timeouts of an HTTP server, in bytes and seconds.

    max_body: the maximum request body size.
    connections, connections_per_address: the maximum open connections, in total and per client address.
    tls: the TLS context, or None for plain HTTP.

    request_seconds: how long a client may take to send a request.
    transfer_seconds: how long an upload or download may stall.
    idle_seconds: how long a connection stays open between requests.

    workers: the maximum concurrent requests, not counting long-running ones.
    most_workers: the same, but counting long-running ones.
    uploads: the maximum concurrent streamed uploads.
    waiting: the maximum concurrent requests that block on external services.
    waiting_for_hosts: the maximum concurrent requests that wait for compute hosts, in addition to `most_workers`.
    """

    max_body: int = option("oslo_middleware.max_request_body_size")
    connections: int = get_default("http.max_connections")
    connections_per_address: int = option("http.max_connections_per_address")
    request_seconds: float = option("http.request_timeout")
    transfer_seconds: float = option("http.transfer_timeout")
    idle_seconds: int = option("http.keep_alive_timeout")
    workers: int = 2
    most_workers: int = 32
    uploads: int = 32
    waiting: int = 200
    waiting_for_hosts: int = 400
    tls: ssl.SSLContext | None = None


def load_server_settings(conf: Any) -> ServerSettings:
    """Read the HTTP server settings from the configuration. Raises ConfigError if the certificate is unusable."""
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return read_settings(
        ServerSettings,
        conf,
        connections=min(conf.http.max_connections, files // 2),
        tls=create_tls_context(conf.http.cert_file, conf.http.key_file) if conf.http.cert_file else None,
    )


def refuse_passphrase() -> NoReturn:
    """Stand in for OpenSSL's prompt for the passphrase of a key, which nobody would answer for a service."""
    raise OSError(0, "the key is encrypted")


def create_tls_context(certificate: str, key: str | None) -> ssl.SSLContext:
    """Return the TLS context for a server's certificate. Raises ConfigError if it cannot be used."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    try:
        context.load_cert_chain(certificate, key, refuse_passphrase)
    except OSError as error:  # also an ssl.SSLError
        files = f"{certificate} and {key}" if key else certificate
        cause = "no PEM certificate with its key" if isinstance(error, ssl.SSLError) else str(error.strerror).lower()
        raise ConfigError(f"HTTPS cannot be served with {files}: {cause}.") from error
    return context
