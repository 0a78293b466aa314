"""Serves the web UI's static files from `browser/`, with gzip, ETags and a strict Content-Security-Policy."""

from __future__ import annotations

import base64
import gzip
import hashlib
import re
from collections.abc import Callable, Iterable
from functools import cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from kilonova.core.data_classes import dataclass

DOCUMENTS: Final = {"/": "index.html", "/docs": "index.html"}
"""Maps the URL paths of the web UI's pages to their HTML files."""

_FOLDER: Final = Path(__file__).with_name("browser")
_TYPES: Final = {
    ".css": "text/css",
    ".html": "text/html",
    ".js": "text/javascript",
    ".mjs": "text/javascript",
    ".svg": "image/svg+xml",
}
_IMPORT_MAP: Final = re.compile(rb'<script type="importmap">(.*?)</script>', re.DOTALL)
_REFUSED: Final = re.compile(r";\s*q=0(\.0*)?\s*$")
_HEADERS: Final = (
    ("Cache-Control", "no-cache"),  # browsers revalidate by ETag, so they never mix files of two releases
    ("Vary", "Accept, Accept-Encoding"),
    ("Cross-Origin-Opener-Policy", "same-origin"),
    ("Referrer-Policy", "no-referrer"),
    ("X-Content-Type-Options", "nosniff"),
)


@dataclass(frozen=True, slots=True)
class _File:
    content_type: str
    plain: bytes
    compressed: bytes
    etag: str


@cache
def list_names() -> frozenset[str]:
    """Return the names of all files that are served."""
    return frozenset(path.relative_to(_FOLDER).as_posix() for path in _FOLDER.rglob("*") if path.suffix in _TYPES)


@cache
def _read(name: str) -> _File:
    body = (_FOLDER / name).read_bytes()
    etag = f'W/"{hashlib.sha256(body).hexdigest()[:20]}"'
    return _File(f"{_TYPES[Path(name).suffix]}; charset=utf-8", body, gzip.compress(body, mtime=0), etag)


def parse_accept(header: str) -> set[str]:
    """Parse an Accept or Accept-Encoding header into the set of accepted values, without their parameters."""
    return {part.partition(";")[0].strip() for part in header.lower().split(",") if not _REFUSED.search(part)}


def _build_security_policy(document: bytes, consoles: Iterable[str]) -> str:
    """Build the Content-Security-Policy: allow own files and requests, the import map, and console frames."""
    digests = [base64.b64encode(hashlib.sha256(text).digest()).decode() for text in _IMPORT_MAP.findall(document)]
    scripts = "".join(f" 'sha256-{digest}'" for digest in digests)
    origins = {
        f" {url.scheme.replace('ws', 'http')}://{url.netloc}"
        for url in map(urlsplit, consoles)
        if "[" not in url.netloc  # policies have no syntax for IPv6 addresses
    }
    return (
        f"default-src 'none'; script-src 'self'{scripts}; style-src 'self'; img-src 'self'; connect-src 'self'; "
        f"frame-src 'self'{''.join(sorted(origins))}; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    )


def send(name: str, consoles: Iterable[str], environ: dict[str, Any], start: Callable[..., Any]) -> Iterable[bytes]:
    """Respond to a GET or HEAD request with a static file.

    name: one of `list_names()`.
    consoles: the URLs of the console proxies.
    """
    file = _read(name)
    headers = [*_HEADERS, ("ETag", file.etag)]
    if name in DOCUMENTS.values():
        headers.append(("Content-Security-Policy", _build_security_policy(file.plain, consoles)))
    if file.etag in environ.get("HTTP_IF_NONE_MATCH", ""):
        start("304 Not Modified", headers)
        return ()
    body = file.plain
    if "gzip" in parse_accept(environ.get("HTTP_ACCEPT_ENCODING", "")):
        body = file.compressed
        headers.append(("Content-Encoding", "gzip"))
    start("200 OK", [*headers, ("Content-Type", file.content_type), ("Content-Length", str(len(body)))])
    return () if environ["REQUEST_METHOD"] == "HEAD" else (body,)


def send_compressed(
    app: Callable[..., Iterable[bytes]], environ: dict[str, Any], start: Callable[..., Any]
) -> Iterable[bytes]:
    """Call a WSGI application and gzip its response. The OpenAPI documents shrink to less than a tenth."""
    if "gzip" not in parse_accept(environ.get("HTTP_ACCEPT_ENCODING", "")) or environ["REQUEST_METHOD"] != "GET":
        return app(environ, start)
    started: list[Any] = []
    body = gzip.compress(b"".join(app(environ, lambda *arguments: started.extend(arguments))), 6)
    headers = [header for header in started[1] if header[0].lower() != "content-length"]
    headers += [("Content-Encoding", "gzip"), ("Vary", "Accept-Encoding"), ("Content-Length", str(len(body)))]
    start(started[0], headers)
    return (body,)
