"""Salted scrypt hashes of passwords and other secrets, and a short-lived cache of successful checks.

The cache holds no secrets: its keys are HMACs under a random key that only this process has.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import threading
from collections import OrderedDict

from kilonova.core import clock, ids

# About 10 ms and 4 MiB a hash: slows down guessing, yet lets a test suite create thousands of accounts.
_COST, _BLOCK, _PARALLEL = 4096, 8, 1
_CHEAP_COST = 16
_CACHE_SECONDS = 300.0
_CACHE_SIZE = 4096


def hash_secret(secret: str, cost: int = _COST) -> str:
    """Hash a secret with a fresh salt and return it as `scrypt$n$r$p$salt$hash`."""
    salt = ids.secret_bytes(16)
    digest = _scrypt(secret, salt, cost, _BLOCK, _PARALLEL)
    return "$".join(("scrypt", str(cost), str(_BLOCK), str(_PARALLEL), _to_base64(salt), _to_base64(digest)))


class Verifier:
    """A checker of secrets against their hashes. It caches successes for five minutes, but never failures."""

    def __init__(self, *, cheap: bool = False) -> None:
        """Create a verifier; `cheap` selects a minimal hashing cost, for throwaway test clouds."""
        self._cost = _CHEAP_COST if cheap else _COST
        self._key = ids.secret_bytes(32)
        self._verified: OrderedDict[bytes, float] = OrderedDict()
        self._lock = threading.Lock()
        self._dummy_hash: str | None = None

    def hash(self, secret: str) -> str:
        """Hash a secret and cache it as verified, because a login usually follows the creation of an account."""
        hashed = hash_secret(secret, self._cost)
        self._remember(self._build_cache_key(secret, hashed))
        return hashed

    def matches(self, secret: str, hashed: str | None) -> bool:
        """Return whether the secret matches the hash.

        If `hashed` is None, checks a dummy hash and returns False, so that timing does not reveal unknown accounts.
        """
        if hashed is None:
            _matches(secret, self._get_dummy_hash())
            return False
        cache_key = self._build_cache_key(secret, hashed)
        with self._lock:
            if self._verified.get(cache_key, 0.0) > clock.monotonic():
                return True
        if not _matches(secret, hashed):
            return False
        self._remember(cache_key)
        return True

    def _build_cache_key(self, secret: str, hashed: str) -> bytes:
        return hmac.digest(self._key, f"{hashed}\0{secret}".encode("utf-8", "surrogatepass"), "sha256")

    def _remember(self, cache_key: bytes) -> None:
        with self._lock:
            self._verified[cache_key] = clock.monotonic() + _CACHE_SECONDS
            self._verified.move_to_end(cache_key)
            while len(self._verified) > _CACHE_SIZE:
                self._verified.popitem(last=False)

    def _get_dummy_hash(self) -> str:
        if self._dummy_hash is None:
            self._dummy_hash = hash_secret(ids.new_password(), self._cost)
        return self._dummy_hash


def _matches(secret: str, hashed: str) -> bool:
    _, cost, block, parallel, salt, digest = hashed.split("$")
    computed = _scrypt(secret, base64.b64decode(salt), int(cost), int(block), int(parallel))
    return hmac.compare_digest(computed, base64.b64decode(digest))


def _scrypt(secret: str, salt: bytes, cost: int, block: int, parallel: int) -> bytes:
    data = secret.encode("utf-8", "surrogatepass")
    try:
        return hashlib.scrypt(data, salt=salt, n=cost, r=block, p=parallel, dklen=32, maxmem=64 * 1024 * 1024)
    except ValueError as error:
        if "malloc failure" in str(error):  # OpenSSL's text
            raise MemoryError from error
        raise


def _to_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()
