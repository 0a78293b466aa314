"""Masking of secrets in the URLs and JSON bodies of API calls, before they are stored or displayed."""

from __future__ import annotations

import re
from typing import Any, Final

from kilonova.core import json

MASK: Final = "***"
BASE64_KEYS: Final = ("user_data", "contents")
"""Keys whose values are files for guests, which often contain secrets."""

_SECRET_KEYS: Final = (
    "pass", "passwd", "password", "passphrase", "passcode", "secret", "token",
    "private_key", "access_key", "secret_key", "api_key", *BASE64_KEYS,
)  # fmt: skip
"""Suffixes of the keys whose values are secret."""
_URL_SECRET: Final = re.compile(r"((?:token|password|secret)(?:=|%3D)|/os-console-auth-tokens/)[^&?\s]+", re.IGNORECASE)
_URL_PASSWORD: Final = re.compile(r"(://[^/:@\s]*:)[^/\s]+(?=@)")
_MAX_DEPTH: Final = 16  # nesting levels; the time to compare two documents can double with each level


def mask_url(url: str) -> str:
    """Return a URL or path with its tokens and passwords masked."""
    return _URL_SECRET.sub(rf"\1{MASK}", _URL_PASSWORD.sub(rf"\1{MASK}", url))


def mask_json(data: bytes) -> bytes | None:
    """Return a JSON text with its secrets masked, or None if it is not JSON or is nested too deeply."""
    try:
        return json.dumps(_mask_value(json.loads(data), "", 0))
    except ValueError:
        return None


def _mask_value(value: Any, key: str, depth: int) -> Any:
    if depth > _MAX_DEPTH:
        raise ValueError("nested too deeply")
    if isinstance(value, dict):
        # The id of a token is the token itself, and a JSON patch names the key of its value in `path`.
        keys = {"id": key, "value": str(value.get("path"))}
        return {name: _mask_value(item, keys.get(name) or name, depth + 1) for name, item in value.items()}
    if isinstance(value, list):
        return [_mask_value(item, key, depth + 1) for item in value]
    if value and key.lower().endswith(_SECRET_KEYS):
        return MASK
    if not isinstance(value, str):
        return value
    return MASK if "PRIVATE KEY" in value else mask_url(value) if "?" in value or "@" in value else value
