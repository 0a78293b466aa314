"""Secrets are removed from calls before these are kept."""

from __future__ import annotations

import pytest

from kilonova.http.masking import mask_json, mask_url


@pytest.mark.parametrize(
    "text",
    [
        b'{"identity":{"methods":["password"],"password":{"user":{"id":"1","password":"SECRET"}}}}',
        b'{"identity":{"token":{"id":"SECRET"}}}',
        b'{"application_credential":{"id":"1","secret":"SECRET"}}',
        b'{"personality":[{"path":"/a","contents":"SECRET"}],"metadata":{"DB_PASSWORD":"SECRET"}}',
        b'{"url":"ws://a/?token=SECRET&b=1","pci_passthrough:alias":"gpu:1"}',
        b'[{"op":"add","path":"/db_password","value":"SECRET"},{"op":"add","path":"/name","value":"a"}]',
        b'{"source":"https://user:SECRET@host:8080/a@b"}',
    ],
)
def test_only_the_secrets_of_a_document_are_masked(text: bytes) -> None:
    assert mask_json(text) == text.replace(b"SECRET", b"***")


@pytest.mark.parametrize("text", [b'{"password":"SECRET"', b"[" * 900 + b"]" * 900], ids=["cut", "deep"])
def test_what_cannot_be_read_is_not_kept(text: bytes) -> None:
    assert mask_json(text) is None


def test_the_token_of_a_console_is_masked_in_a_path() -> None:
    assert mask_url("/os-console-auth-tokens/SECRET?a=1") == "/os-console-auth-tokens/***?a=1"
