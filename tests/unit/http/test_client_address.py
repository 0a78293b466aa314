"""The address of a client, however the server or a proxy writes it."""

from __future__ import annotations

import pytest

from kilonova.http.client_address import IN_PROCESS, get_client_address


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("192.0.2.1", "192.0.2.1"),
        ("192.0.2.1:4711", "192.0.2.1"),
        ("::ffff:192.0.2.1", "192.0.2.1"),
        ("203.0.113.9, 192.0.2.1", "192.0.2.1"),
        ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"),
        ("2001:db8:1:2:ffff::1", "2001:db8:1:2::/64"),
        ('"[2001:db8:1:2::1]:4711"', "2001:db8:1:2::/64"),
        ("_hidden" * 100, ("_hidden" * 100)[:64]),
        ("", ""),
    ],
)
def test_one_client_has_one_address(text: str, address: str) -> None:
    assert get_client_address({"REMOTE_ADDR": text}) == address


def test_a_call_inside_the_process_has_none() -> None:
    assert get_client_address({"REMOTE_ADDR": "127.0.0.1", IN_PROCESS: True}) is None
