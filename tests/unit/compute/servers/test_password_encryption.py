"""Encrypting passwords of new servers, and the keys for it."""

from __future__ import annotations

import pytest

from kilonova.compute.servers.password_encryption import (
    KeyUnusable,
    PasswordCipher,
    PasswordsUnsupported,
    PasswordUnreadable,
)
from kilonova.core import ids

KEY = "0123456789abcdefghijklmnopqrstuvwxyz-_ABCDE="
OPENSSL = "a+/Kg5s0rN3fO0o1wqW8Qm1m2m3m4m5m6m7m8m9m+A8="  # as `openssl rand -base64 32` writes it


@pytest.mark.parametrize("key", [KEY, OPENSSL])
def test_a_password_is_read_with_its_key_only(key: str) -> None:
    sealed = PasswordCipher([key]).seal("pässword")
    assert "password" not in sealed
    assert PasswordCipher([ids.new_key(), key]).open(sealed) == "pässword"
    with pytest.raises(PasswordUnreadable):
        PasswordCipher([ids.new_key()]).open(sealed)


@pytest.mark.parametrize("key", ["PASSWORD_KEY", "", "é", KEY[:-4]])
def test_a_wrong_key_is_refused_without_being_repeated(key: str) -> None:
    with pytest.raises(KeyUnusable, match=r"^Key 2 of \[DEFAULT\] password_keys is not 32 bytes") as caught:
        PasswordCipher([ids.new_key(), key])
    assert key == "" or key not in str(caught.value).replace("password_keys", "")


def test_without_keys_no_password_can_be_stored() -> None:
    with pytest.raises(PasswordsUnsupported, match="password_keys is not set"):
        PasswordCipher([]).seal("password")


def test_both_alphabets_spell_the_same_key() -> None:
    url_safe = OPENSSL.replace("+", "-").replace("/", "_")
    assert PasswordCipher([url_safe]).open(PasswordCipher([OPENSSL]).seal("secret")) == "secret"


def test_fernet_gets_keys_at_the_start_and_only_in_the_url_safe_alphabet(monkeypatch: pytest.MonkeyPatch) -> None:
    given: list[bytes] = []
    monkeypatch.setattr("cryptography.fernet.Fernet", given.append)
    PasswordCipher([OPENSSL])
    assert given == [b"a-_Kg5s0rN3fO0o1wqW8Qm1m2m3m4m5m6m7m8m9m-A8="]
