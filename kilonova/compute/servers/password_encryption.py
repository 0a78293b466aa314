"""Encryption of administrator passwords and user tokens that are stored in the workflow journal.

The keys are never stored in a database, so neither a database copy nor deleted SQLite pages reveal the secrets.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kilonova.core.errors import Invalid, KilonovaError, Unsupported

if TYPE_CHECKING:
    from cryptography.fernet import Fernet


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
        self._ciphers = [_make_cipher(key, number) for number, key in enumerate(keys, 1)]

    def __bool__(self) -> bool:
        return bool(self._ciphers)

    def seal(self, password: str) -> str:
        """Encrypt a password. Raises PasswordsUnsupported."""
        if not self._ciphers:
            raise PasswordsUnsupported
        return self._ciphers[0].encrypt(password.encode()).decode()

    def seal_token(self, token: str | None) -> str | None:
        """Encrypt a user's token. Returns None if there is no token or no key."""
        return self.seal(token) if token and self._ciphers else None

    def open(self, sealed: str) -> str:
        """Decrypt a password. Raises PasswordUnreadable."""
        for cipher in self._ciphers:
            from cryptography.fernet import InvalidToken

            try:
                return cipher.decrypt(sealed).decode()
            except InvalidToken:
                continue
        raise PasswordUnreadable


def _make_cipher(key: str, number: int) -> Fernet:
    """Create the cipher for a key in either base64 alphabet. Raises KeyUnusable."""
    from cryptography.fernet import Fernet  # imported at start-up, but only by the processes that use keys

    try:
        secret = base64.b64decode(key.replace("-", "+").replace("_", "/"))
        return Fernet(base64.urlsafe_b64encode(secret))  # from cryptography 51 on, it accepts only this alphabet
    except ValueError:
        raise KeyUnusable(number=number) from None
