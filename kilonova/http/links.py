"""The beginning of links in responses: the configured address, or else the one in the request's Host header.

Clients choose the Host header, and caches can pass a response on to other users. So the header counts only where no
address is configured, and only if it has the form of a host.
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


def link_base(environ: Mapping[str, Any]) -> str:
    """The part of a link before SCRIPT_NAME: `scheme://host[:port]`, with a path if the configured address has one."""
    configured = environ.get(_PREFIX)
    if configured:
        return str(configured)
    scheme = environ["wsgi.url_scheme"]
    return f"{scheme if scheme in _PORTS else 'http'}://{_host(environ)}"


def with_link_prefix(app: WsgiApp, prefix: str | None) -> WsgiApp:
    """Wrap an application so that its links begin with the configured address. No prefix: no wrapper."""
    if not prefix:
        return app
    configured = prefix.rstrip("/")

    def linked(environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        environ[_PREFIX] = configured
        return app(environ, start_response)

    return linked


def replaced_prefix(address: str, prefix: str | None) -> str:
    """Another service's address, with a configured address instead of its scheme and host."""
    return f"{prefix.rstrip('/')}{urlsplit(address).path}" if prefix else address


def _host(environ: Mapping[str, Any]) -> str:
    """Return the Host header, or the address that the server listens on."""
    asked = environ.get("HTTP_HOST", "")
    if _HOST.fullmatch(asked):
        return str(asked)
    name, port = environ.get("SERVER_NAME", "localhost"), environ.get("SERVER_PORT", "")
    host = f"[{name}]" if ":" in name else name
    return host if port in ("", _PORTS.get(environ["wsgi.url_scheme"])) else f"{host}:{port}"
