"""Removes secrets from the paths and JSON documents of API calls, before they are kept or shown."""

from __future__ import annotations

import re
from typing import Any, Final

from kilonova.core import json

MASK: Final = "***"
BASE64_KEYS: Final = ("user_data", "contents")
"""Keys of files for guests, which often contain secrets."""

_SECRET_KEYS: Final = (
    "pass", "passwd", "password", "passphrase", "passcode", "secret", "token",
    "private_key", "access_key", "secret_key", "api_key", *BASE64_KEYS,
)  # fmt: skip
"""Endings of the keys whose values are secret."""
_IN_URL: Final = re.compile(r"((?:token|password|secret)(?:=|%3D)|/os-console-auth-tokens/)[^&?\s]+", re.IGNORECASE)


def masked_url(url: str) -> str:
    """A URL or path without the tokens in it."""
    return _IN_URL.sub(rf"\1{MASK}", url)


def masked_json(data: bytes) -> bytes | None:
    """A JSON text without its secrets. None if it is not JSON, because then nobody knows where they are."""
    try:
        return json.dumps(_masked(json.loads(data), ""))
    except (ValueError, TypeError, RecursionError):  # the last two for documents that are nested too deeply
        return None


def _masked(value: Any, key: str) -> Any:
    if isinstance(value, dict):  # the id of a token is the token itself
        return {name: _masked(item, key if name == "id" else name) for name, item in value.items()}
    if isinstance(value, list):
        return [_masked(item, key) for item in value]
    if value and key.lower().endswith(_SECRET_KEYS):
        return MASK
    if not isinstance(value, str):
        return value
    return MASK if "PRIVATE KEY" in value else masked_url(value) if "?" in value else value
