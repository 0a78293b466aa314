"""The console proxy's static files: HTML pages and the noVNC, xterm.js and spice-html5 clients."""

from __future__ import annotations

from functools import cache
from pathlib import Path
from typing import Final

from kilonova.core.data_classes import dataclass

_FOLDER: Final = Path(__file__).with_name("browser")
_PAGES: Final = {
    "": "index.html",
    "vnc_auto.html": "vnc.html",
    "vnc_lite.html": "vnc.html",
    "spice_auto.html": "spice.html",
}
"""Maps the page names in OpenStack's usual console URLs to our files."""
_TYPES: Final = {
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".mjs": "text/javascript; charset=utf-8",
}
_POLICY: Final = (
    "default-src 'self'; connect-src 'self' ws: wss:; img-src 'self' data: blob:; media-src 'self' blob:; "
    "style-src 'self' 'unsafe-inline'"
)
HEADERS: Final = (
    (b"cache-control", b"max-age=3600"),
    (b"content-security-policy", _POLICY.encode()),
    (b"referrer-policy", b"no-referrer"),  # the address of the page has a token
    (b"x-content-type-options", b"nosniff"),
)


@dataclass(frozen=True, slots=True)
class File:
    """A static file's content type and body."""

    content_type: str
    body: bytes


@cache
def _list_names() -> frozenset[str]:
    return frozenset(path.relative_to(_FOLDER).as_posix() for path in _FOLDER.rglob("*") if path.suffix in _TYPES)


def read(path: str) -> File | None:
    """Return the static file for a URL path relative to the proxy's root; None if it does not exist."""
    name = path.removeprefix("/")
    name = _PAGES.get(name, name)
    if name not in _list_names():
        return None
    return File(_TYPES[Path(name).suffix], (_FOLDER / name).read_bytes())
