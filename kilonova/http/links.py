"""The base URL of links in responses: the configured prefix, or else the request's Host header.

Clients control the Host header, and caches can serve a response to other users. The header is therefore used only if no
prefix is configured, and only if it is a well-formed host.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final
from urllib.parse import urlsplit

WsgiApp = Callable[[dict[str, Any], Any], Iterable[bytes]]

_PREFIX: Final = "kilonova.link_prefix"
_HOST: Final = re.compile(r"([A-Za-z0-9]([A-Za-z0-9._-]{0,252})|\[[0-9A-Fa-f:.]{2,45}\])(:[0-9]{1,5})?")
_PORTS: Final = {"http": "80", "https": "443"}


def get_link_base(environ: Mapping[str, Any]) -> str:
    """Return the part of a link before SCRIPT_NAME: `scheme://host[:port]`, or the configured link prefix."""
    configured = environ.get(_PREFIX)
    if configured:
        return str(configured)
    scheme = environ["wsgi.url_scheme"]
    return f"{scheme if scheme in _PORTS else 'http'}://{_get_host(environ)}"


def with_link_prefix(app: WsgiApp, prefix: str | None) -> WsgiApp:
    """Wrap an application so that its links start with `prefix`. Without a prefix, return it unchanged."""
    if not prefix:
        return app
    configured = prefix.rstrip("/")

    def linked(environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        environ[_PREFIX] = configured
        return app(environ, start_response)

    return linked


def replace_prefix(address: str, prefix: str | None) -> str:
    """Return another service's URL with its scheme and host replaced by `prefix`, if one is configured."""
    return f"{prefix.rstrip('/')}{urlsplit(address).path}" if prefix else address


def _get_host(environ: Mapping[str, Any]) -> str:
    """Return the Host header, or the address that the server listens on."""
    header = environ.get("HTTP_HOST", "")
    if _HOST.fullmatch(header):
        return str(header)
    name, port = environ.get("SERVER_NAME", "localhost"), environ.get("SERVER_PORT", "")
    host = f"[{name}]" if ":" in name else name
    return host if port in ("", _PORTS.get(environ["wsgi.url_scheme"])) else f"{host}:{port}"
