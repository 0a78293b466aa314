"""Encryption of administrator passwords and user tokens that are stored in the workflow journal.

The keys are never stored in a database, so neither a database copy nor deleted SQLite pages reveal the secrets.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence

from kilonova.core import lazy_imports
from kilonova.core.errors import Invalid, KilonovaError, Unsupported

with lazy_imports.postpone():
    from cryptography import fernet


class KeyUnusable(Invalid):
    """A configured encryption key is malformed. The message does not contain the key."""

    code = "password_key_unusable"
    message = (
        "Key {number} of [DEFAULT] password_keys is not 32 bytes in base64. Make one with `openssl rand -base64 32`."
        " Separate keys with commas, and put comments on lines of their own."
    )


class PasswordsUnsupported(Unsupported):
    """No encryption key is configured, so the password would be readable in the database."""

    code = "passwords_unsupported"
    message = "This deployment gives servers no administrator password: [DEFAULT] password_keys is not set."


class PasswordUnreadable(KilonovaError):
    """None of the configured keys can decrypt the password."""

    code = "password_unreadable"
    message = (
        "The administrator password of the server cannot be decrypted: [DEFAULT] password_keys of the conductor lacks"
        " the key that the API used."
    )


class PasswordCipher:
    """A cipher for passwords and tokens, which encrypts with the first key and decrypts with any key.

    Without keys, new servers get no password. keys: 32 random bytes each, in standard or URL-safe base64. Raises
    KeyUnusable.
    """

    def __init__(self, keys: Sequence[str] = ()) -> None:
        self._keys = [_parse_key(key, number) for number, key in enumerate(keys, 1)]

    def __bool__(self) -> bool:
        return bool(self._keys)

    def seal(self, password: str) -> str:
        """Encrypt a password. Raises PasswordsUnsupported."""
        if not self._keys:
            raise PasswordsUnsupported
        return fernet.Fernet(self._keys[0]).encrypt(password.encode()).decode()

    def seal_token(self, token: str | None) -> str | None:
        """Encrypt a user's token. Returns None if there is no token or no key."""
        return self.seal(token) if token and self._keys else None

    def open(self, sealed: str) -> str:
        """Decrypt a password. Raises PasswordUnreadable."""
        for key in self._keys:
            try:
                return fernet.Fernet(key).decrypt(sealed).decode()
            except fernet.InvalidToken:
                continue
        raise PasswordUnreadable


def _parse_key(key: str, number: int) -> bytes:
    """Convert a key in either base64 alphabet to the one that Fernet accepts. Raises KeyUnusable."""
    try:
        secret = base64.b64decode(key.replace("-", "+").replace("_", "/"))
    except ValueError:
        secret = b""
    if len(secret) != 32:
        raise KeyUnusable(number=number)
    return base64.urlsafe_b64encode(secret)
