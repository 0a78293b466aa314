"""Passwords in URLs are masked; user names and hosts are not."""

from __future__ import annotations

import pytest

from kilonova.core.url_masking import mask_database_url, mask_transport_url


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("sqlite:////var/lib/x.db", "sqlite:////var/lib/x.db"),
        ("mysql+pymysql://nova:pa,ss/w0rd@db:3306/nova", "mysql+pymysql://nova:****@db:3306/nova"),
        ("postgresql://db/nova?user=nova&password=secret&x=1", "postgresql://db/nova?user=nova&password=****&x=1"),
        ("postgresql://nova@db/nova", "postgresql://nova@db/nova"),
        ("postgresql://:secret@db/nova", "postgresql://:****@db/nova"),
        ("mysql://nova:p@ss@db/nova?x=a@b", "mysql://nova:****@db/nova?x=a@b"),
        ("mysql://nova@site:secret@db/nova", "mysql://nova@site:****@db/nova"),
        ("mysql:/nova:secret@db/nova", "****@db/nova"),
        ("mysql://nova:secret/nova", "mysql://nova:****"),
        ("mysql://db:3306/nova", "mysql://db:3306/nova"),
        ("mysql://[::1]:3306/nova", "mysql://[::1]:3306/nova"),
        ("{scheme}://{hostname}:{port}/nova", "{scheme}://{hostname}:{port}/nova"),
        ("sqlite:///:memory:", "sqlite:///:memory:"),
        ("not an address", "not an address"),
    ],
)
def test_a_database_address_is_shown_without_its_password(url: str, shown: str) -> None:
    assert mask_database_url(url) == shown


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("none:///", "none:///"),
        ("rabbit://a:b@h/v", "rabbit://a:****@h/v"),
        ("rabbit://a:p@ss@h:5672,c:d@[::1]:5672/v", "rabbit://a:****@h:5672,c:****@[::1]:5672/v"),
        ("rabbit://h:5672/v?ssl=1", "rabbit://h:5672/v?ssl=1"),
        ("rabbit://a@h", "rabbit://a@h"),
        ("rabbit://a:b@h:5672/v@w", "rabbit://a:****@h:5672/v@w"),
        ("rabbit://a:se/cret@h/v", "rabbit://a:****@h/v"),
        ("rabbit://a:12/cret@h/v", "rabbit://a:****@h/v"),
        ("rabbit://a:se?cret@h/v", "rabbit://a:****@h/v"),
        ("rabbit://a:se,cret@h/v", "rabbit://a:****@h/v"),
        ("rabbit://a:secret@h,c:se/cret@i/v", "rabbit://a:****@i/v"),
        ("rabbit://a:secret/v", "rabbit://a:****"),
        ("rabbit:/a:secret@h/v", "****@h/v"),
        ("rabbit://h:5672/v?password=se@cret", "rabbit://h:5672/v?password=****"),
        ("rubbish", "rubbish"),
    ],
)
def test_a_brokers_address_is_shown_without_its_passwords(url: str, shown: str) -> None:
    assert mask_transport_url(url) == shown
