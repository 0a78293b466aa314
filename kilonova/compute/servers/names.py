"""Derives names of several servers, and host names, from the requested name."""

from __future__ import annotations

import re
import unicodedata

_SEPARATOR = re.compile(r"[ _.]")
_NOT_ALLOWED = re.compile(r"[^a-z0-9-]")
_LONGEST_LABEL = 63


def numbered(name: str, index: int) -> str:
    """Return the name of one of several servers: `web-1`, `web-2`, …"""
    return f"{name}-{index + 1}"


def hostname_of(name: str, uuid: str) -> str:
    """Return a host name from a display name, by Nova's rule: `web-1-example-com` for `Web_1.example.com`.

    It is a single label without dots. Letters lose their accents, and other characters are left out. `Server-<uuid>`
    when nothing of the name is left.
    """
    plain = unicodedata.normalize("NFKD", name).encode("ascii", "ignore").decode().lower()
    label = _NOT_ALLOWED.sub("", _SEPARATOR.sub("-", plain))
    return label[:_LONGEST_LABEL].strip("-") or f"Server-{uuid}"
