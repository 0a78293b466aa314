"""`[http]`: the HTTP server of API processes. Not in Nova."""

from __future__ import annotations

from typing import Any

from oslo_config import cfg

OPTS = (
    cfg.StrOpt(
        "cert_file", help="PEM file with the server's certificate and its intermediates; setting it enables HTTPS.",
    ),
    cfg.StrOpt("key_file", help="Private key of the server's certificate; unset means that cert_file contains it."),
    cfg.IntOpt(
        "max_connections", default=1000, min=1,
        help="Maximum number of connections; never more than half of the files that the process may open. When it is "
        "reached, a connection that waits for its client is closed for each new one.",
    ),
    cfg.IntOpt(
        "max_connections_per_address", default=800, min=1,
        help="Maximum number of connections from one address, which may be a proxy's.",
    ),
    cfg.IntOpt("request_timeout", default=30, min=1, help="Seconds that a client has to send a request."),
    cfg.IntOpt(
        "transfer_timeout", default=60, min=1,
        help="Seconds within which a client must send 64 KiB of an upload, or read part of a response.",
    ),
    cfg.BoolOpt(
        "wait_for_tasks", default=False,
        help="Whether a GET of a server or volume with a running task delays its response until the task ends, "
        "for at most a second. Only `kilonova up` supports this, and enables it by default.",
    ),
    cfg.IntOpt("keep_alive_timeout", default=75, min=1, help="Seconds that a connection stays open between requests."),
)  # fmt: skip


def build_server_url(conf: Any, host: str, port: int) -> str:
    """Return the URL of an HTTP server on this host and port."""
    return f"{'https' if conf.http.cert_file else 'http'}://{f'[{host}]' if ':' in host else host}:{port}"
