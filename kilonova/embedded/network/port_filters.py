"""The filters of port lists that need other tables: by address and by security group."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, Final

import sqlalchemy as sa

from kilonova.embedded.list_queries import Conditions, condition
from kilonova.embedded.network import errors
from kilonova.embedded.network.tables import ALLOCATIONS, PORT_GROUPS

_MAX_SUBSTRING_FILTERS = 50
"""Maximum number of `ip_address_substr` filters in a port list request."""


def _filter_by_address(values: Sequence[str]) -> Conditions:
    """Parse the `fixed_ips` list filter: `ip_address=10.0.0.3`, `subnet_id=…` or `ip_address_substr=10.0`."""
    by: dict[str, list[str]] = {}
    for value in values:
        name, _, text = value.partition("=")
        if name not in ("ip_address", "subnet_id", "ip_address_substr"):
            raise errors.HTTPBadRequest(f"fixed_ips cannot be filtered by {name!r}.")
        by.setdefault(name, []).append(text)
    texts = by.pop("ip_address_substr", [])
    if len(texts) > _MAX_SUBSTRING_FILTERS:
        raise errors.HTTPBadRequest(f"fixed_ips takes at most {_MAX_SUBSTRING_FILTERS} ip_address_substr.")
    parts = {f"part_{index}": _to_like_pattern(text) for index, text in enumerate(texts)}
    return condition("ids", _select_by_address(tuple(by), len(parts)), **by, **parts)


@lru_cache(64)
def _select_by_address(columns: tuple[str, ...], parts: int) -> sa.Select[Any]:
    """Build a SELECT of the ports with an IP allocation that matches all `columns` and any substring.

    parts: the number of substring parameters.
    """
    allocation = ALLOCATIONS.c
    tests: list[sa.ColumnElement[bool]] = [
        allocation[name].in_(sa.bindparam(name, type_=sa.String, expanding=True)) for name in columns
    ]
    if parts:
        patterns = (sa.bindparam(f"part_{index}", type_=sa.String) for index in range(parts))
        tests.append(sa.or_(*(allocation.ip_address.like(pattern, escape="/") for pattern in patterns)))
    return sa.select(allocation.port_id).where(*tests)


def _to_like_pattern(part: str) -> str:
    """Return an escaped SQL LIKE pattern that matches any text containing `part`."""
    return "%" + re.sub("[/%_]", r"/\g<0>", part) + "%"


_IN_GROUPS = sa.select(PORT_GROUPS.c.port_id).where(
    PORT_GROUPS.c.group_id.in_(sa.bindparam("groups", type_=sa.String, expanding=True))
)


FILTERS: Final = {
    "fixed_ips": _filter_by_address,
    "security_groups": lambda values: condition("ids", _IN_GROUPS, groups=list(values)),
}
