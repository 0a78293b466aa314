"""Transport URLs that name the same virtual host compare equal, however they are written."""

from __future__ import annotations

import pytest

from kilonova.bus.transport_url import parse_location


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("rabbit://u:p@host:5672/v", "rabbit://other:secret@host/v"),
        ("rabbit://u:p@a:5672,u:p@b:5673/v", "rabbit://u:p@b:5673,u:p@a/v"),
        ("rabbit://u:p@Host/v?ssl=1", "rabbit://host/v"),
        ("rabbit://u:p@[::1]/v", "rabbit://[::1]:5672/v"),
    ],
)
def test_urls_of_the_same_virtual_host(one: str, other: str) -> None:
    assert parse_location(one) == parse_location(other)


@pytest.mark.parametrize("other", ["rabbit://u:p@a/w", "rabbit://u:p@b/v", "rabbit://u:p@a:5673/v", "rabbit://u:p@a"])
def test_urls_of_different_virtual_hosts(other: str) -> None:
    assert parse_location("rabbit://u:p@a/v") != parse_location(other)
