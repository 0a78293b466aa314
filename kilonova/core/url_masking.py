"""Masks passwords in database and broker URLs. User and host stay, so that operators recognise the account."""

from __future__ import annotations

import re
from typing import Final

MASK: Final = "****"

_USER = re.compile(r"(://[^:/]*):[^@]*@(?:[^?]*@)?")  # also with an @ that should have been percent-encoded
_QUERY = re.compile(r"([?&](?:password|passwd|sslpassword)=)[^&]*", re.IGNORECASE)


def mask_database_url(url: str) -> str:
    """Return a database URL with its password masked, in the user part or in the query."""
    if "://" not in url and "@" in url:  # it is malformed, so the password may begin anywhere
        url = f"{MASK}@{url.rpartition('@')[2]}"
    return _QUERY.sub(rf"\1{MASK}", _USER.sub(rf"\1:{MASK}@", url))


def mask_transport_url(url: str) -> str:
    """Return a message broker's URL with all passwords masked; it may have several hosts, each with an account."""
    scheme, separator, rest = url.partition("://")
    if not separator:
        return url
    end = next((index for index, letter in enumerate(rest) if letter in "/?"), len(rest))
    hosts = ",".join(_mask_host(host) for host in rest[:end].split(","))
    return scheme + separator + hosts + _QUERY.sub(rf"\1{MASK}", rest[end:])


def _mask_host(host: str) -> str:
    account, at, address = host.rpartition("@")
    user, colon, _ = account.partition(":")
    return f"{user}:{MASK}@{address}" if at and colon else host
