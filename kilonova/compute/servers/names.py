"""Display names for multi-create, and host names derived from display names."""

from __future__ import annotations

import re
import unicodedata

_SEPARATOR = re.compile(r"[ _.]")
_NOT_ALLOWED = re.compile(r"[^a-z0-9-]")
_MAX_LABEL_LENGTH = 63


def format_numbered_name(name: str, index: int) -> str:
    """Return the display name of a server in a multi-create request, such as `web-2`."""
    return f"{name}-{index + 1}"


def derive_hostname(name: str, uuid: str) -> str:
    """Derive a host name from a display name by Nova's rule: `Web_1.example.com` gives `web-1-example-com`.

    The result is a single label without dots. Accents are stripped and other characters dropped. If nothing remains,
    the result is `Server-<uuid>`.
    """
    plain = unicodedata.normalize("NFKD", name).encode("ascii", "ignore").decode().lower()
    label = _NOT_ALLOWED.sub("", _SEPARATOR.sub("-", plain))
    return label[:_MAX_LABEL_LENGTH].strip("-") or f"Server-{uuid}"
