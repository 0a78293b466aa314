"""One-time keys that sign a browser in as administrator of a `kilonova up` cloud that listens on loopback.

A key is stored as an empty file in the state directory, named by the key's hash. So only the owner of the cloud can
issue a key, and of two concurrent requests with the same key only one can remove the file.
"""

from __future__ import annotations

import hashlib
import ipaddress
import os
from contextlib import suppress
from datetime import UTC
from pathlib import Path
from typing import Final

from kilonova.core import clock, ids

FOLDER: Final = "page-keys"
_LIFETIME: Final = 24 * 3600  # seconds


def is_loopback(host: str | None) -> bool:
    """Return whether a host is `localhost` or a loopback address. DNS is not used, because it can be spoofed."""
    try:
        return host == "localhost" or ipaddress.ip_address(host or "").is_loopback
    except ValueError:
        return False


def issue(state_dir: Path) -> str:
    """Create and return a new one-time sign-in key, and remove expired keys."""
    (state_dir / FOLDER).mkdir(mode=0o700, exist_ok=True)
    _remove_expired(state_dir)
    key = ids.secret_bytes(16).hex()
    _get_path(state_dir, key).touch(mode=0o600)
    return key


def build_sign_in_url(state_dir: Path, base_url: str) -> str:
    """Return the web UI's URL with a new one-time key in the fragment.

    Browsers do not send the fragment, so the key appears in no access log.
    """
    return f"{base_url}/#key={issue(state_dir)}"


def is_valid(state_dir: Path, key: str) -> bool:
    """Return whether a key was issued, and is neither used nor expired."""
    _remove_expired(state_dir)
    return _get_path(state_dir, key).exists()


def extend(state_dir: Path, key: str) -> None:
    """Restart the lifetime of a key, unless it has been used."""
    with suppress(FileNotFoundError):
        os.utime(_get_path(state_dir, key))


def consume(state_dir: Path, key: str) -> bool:
    """Invalidate a one-time key. Return False if a concurrent request has already used it."""
    try:
        _get_path(state_dir, key).unlink()
    except FileNotFoundError:
        return False
    return True


def _get_path(state_dir: Path, key: str) -> Path:
    return state_dir / FOLDER / hashlib.sha256(key.encode()).hexdigest()


def _remove_expired(state_dir: Path) -> None:
    oldest = clock.utcnow().replace(tzinfo=UTC).timestamp() - _LIFETIME
    for file in (state_dir / FOLDER).glob("*"):
        with suppress(FileNotFoundError):
            if file.stat().st_mtime < oldest:
                file.unlink()
