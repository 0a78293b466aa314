"""Masks passwords in database and broker URLs. User and host stay, so that operators recognise the account."""

from __future__ import annotations

import re
from typing import Final

MASK: Final = "****"

_USER = re.compile(r"(://[^:/]*):[^@]*@(?:[^?]*@)?")  # also with an @ that should have been percent-encoded
_QUERY = re.compile(r"([?&](?:password|passwd|sslpassword)=)[^&]*", re.IGNORECASE)
_HOST = re.compile(r"(?:\[[^]]*]|[^:]*)(?::(?:\d*|\{\w+}))?")  # the URL of a cell may be a template with {port}


def mask_database_url(url: str) -> str:
    """Return a database URL with its password masked, in the user part or in the query."""
    masked, accounts = _USER.subn(rf"\1:{MASK}@", url)
    return _mask_query(masked) if accounts else mask_transport_url(url)


def mask_transport_url(url: str) -> str:
    """Return a message broker's URL with all passwords masked; it may have several hosts, each with an account.

    If the URL is malformed, all is masked that may be a part of a password.
    """
    scheme, separator, rest = url.partition("://")
    if not separator:
        return _mask_query(f"{MASK}@{url.rpartition('@')[2]}" if "@" in url else url)
    authority = re.split("[/?]", rest, maxsplit=1)[0]
    hosts, tail = authority.split(","), rest[len(authority) :]
    is_cut = ":" in hosts[-1] and "@" not in hosts[-1] and "@" in _mask_query(tail)  # by a / or ? in the password
    if is_cut or not all(_HOST.fullmatch(host.rpartition("@")[2]) for host in hosts):
        user, _, after_user = rest.partition(":")
        _, at, address = _mask_query(after_user).rpartition("@")
        return f"{scheme}://{user}:{MASK}{at}{address if at else ''}"
    return f"{scheme}://{','.join(map(_mask_host, hosts))}{_mask_query(tail)}"


def _mask_host(host: str) -> str:
    account, at, address = host.rpartition("@")
    user, colon, _ = account.partition(":")
    return f"{user}:{MASK}@{address}" if at and colon else host


def _mask_query(url: str) -> str:
    return _QUERY.sub(rf"\1{MASK}", url)
