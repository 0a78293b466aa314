"""Host names that are made of the names of servers."""

from __future__ import annotations

import pytest

from kilonova.compute.servers.create import derive_hostname

NOTHING_LEFT = "Server-1234"


@pytest.mark.parametrize(
    ("name", "hostname"),
    [
        ("web.example.com", "web-example-com"),
        ("My Server_1", "my-server-1"),
        ("a - b", "a---b"),
        ("Web!@#1", "web1"),
        ("Überserver", "uberserver"),
        (".-x-.", "x"),
        ("a" * 62 + "-b", "a" * 62),
        ("日本", NOTHING_LEFT),
        ("...", NOTHING_LEFT),
    ],
)
def test_the_host_name_is_one_valid_label(name: str, hostname: str) -> None:
    assert derive_hostname(name, "1234") == hostname
