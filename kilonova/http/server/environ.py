"""The WSGI environment (PEP 3333) of a request that arrived through ASGI."""

from __future__ import annotations

import io
import logging
from collections.abc import Iterable, MutableMapping
from functools import lru_cache
from typing import Any
from urllib.parse import unquote_to_bytes

LOG = logging.getLogger(__name__)


class ErrorLogStream:
    """The `wsgi.errors` stream, which turns text written by an application into log lines."""

    def write(self, text: str) -> int:
        if text.strip():
            LOG.error("%s", text.rstrip())
        return len(text)

    def writelines(self, lines: Iterable[str]) -> None:
        for line in lines:
            self.write(line)

    def flush(self) -> None:
        """Do nothing: there is no buffer."""


BASE_ENVIRON: dict[str, Any] = {
    "SCRIPT_NAME": "",
    "wsgi.version": (1, 0),
    "wsgi.errors": ErrorLogStream(),
    "wsgi.multithread": True,
    "wsgi.multiprocess": False,
    "wsgi.run_once": False,
    "wsgi.input_terminated": True,
}


def from_scope(scope: MutableMapping[str, Any]) -> dict[str, Any]:
    """Convert an ASGI HTTP scope to a WSGI environ with an empty body.

    PATH_INFO is percent-decoded; REQUEST_URI is as the client sent it. Repeated headers are joined. Headers with an
    underscore are dropped, because they would be indistinguishable from those with a hyphen.
    """
    raw = scope["raw_path"].decode("latin-1")
    query = scope["query_string"].decode("latin-1")
    server, client = scope["server"] or ("localhost", None), scope["client"]
    environ = {
        **BASE_ENVIRON,
        "REQUEST_METHOD": scope["method"],
        "PATH_INFO": unquote_to_bytes(raw).decode("latin-1") if "%" in raw else raw,
        "QUERY_STRING": query,
        "REQUEST_URI": f"{raw}?{query}" if query else raw,
        "SERVER_NAME": server[0],
        "SERVER_PORT": str(server[1] or ""),
        "SERVER_PROTOCOL": f"HTTP/{scope['http_version']}",
        "REMOTE_ADDR": client[0] if client else "",
        "wsgi.url_scheme": scope["scheme"],
        "wsgi.input": io.BytesIO(),
    }
    for name, value in scope["headers"]:
        key = _to_environ_key(name)
        if key:
            text = value.decode("latin-1")
            environ[key] = f"{environ[key]}, {text}" if key in environ else text
    return environ


@lru_cache(maxsize=256)
def _to_environ_key(header: bytes) -> str:
    """Return the WSGI environ key for a header name, or an empty string if the header is dropped."""
    name = header.decode("latin-1").upper()
    if "_" in name:
        return ""
    name = name.replace("-", "_")
    return name if name in ("CONTENT_LENGTH", "CONTENT_TYPE") else f"HTTP_{name}"
