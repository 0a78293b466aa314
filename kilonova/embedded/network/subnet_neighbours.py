"""The subnets of one network and IP version, which a request for many subnets reads only once."""

from __future__ import annotations

import ipaddress
from bisect import bisect_left
from dataclasses import field

from kilonova.core.data_classes import dataclass
from kilonova.embedded.database_access import Row
from kilonova.embedded.network import addresses, errors
from kilonova.embedded.resource.definition import Caller
from kilonova.sql.connection import Connection


@dataclass
class Neighbours:
    """The ascending first and last addresses of subnets, and the pools that a new one must fit (None for no pool)."""

    ranges: list[tuple[int, int]] = field(default_factory=list)
    pool_ids: set[str | None] = field(default_factory=set)

    def add(self, subnet: Row) -> None:
        """Add a subnet. Raises InvalidInput if it overlaps with another."""
        cidr = ipaddress.ip_network(subnet["cidr"])
        first, last = int(cidr[0]), int(cidr[-1])
        index = bisect_left(self.ranges, (first, last))
        if any(start <= last and first <= end for start, end in self.ranges[max(index - 1, 0) : index + 1]):
            raise errors.InvalidInput(
                reason=f"Requested subnet with cidr: {cidr} for network: {subnet['network_id']} "
                "overlaps with another subnet"
            )
        self.ranges.insert(index, (first, last))
        self.pool_ids.add(subnet["subnetpool_id"])


def _get_key(network: Row) -> tuple[object, ...]:
    """Return the key in the caller's memo. Each change of a subnet makes a new revision of its network."""
    return "subnets", network["id"], network["revision_number"], network["updated_at"]


def take(c: Connection, caller: Caller, network: Row) -> dict[int, Neighbours]:
    """Return the subnets of a locked network by IP version, from what `keep` has left or else from the database."""
    by_version: dict[int, Neighbours] | None = caller.memo.pop(_get_key(network), None)
    if by_version is None:
        by_version = {4: Neighbours(), 6: Neighbours()}
        for subnet in addresses.list_subnets(c, network["id"]):
            by_version[subnet["ip_version"]].add(subnet)
    return by_version


def keep(caller: Caller, network: Row, by_version: dict[int, Neighbours]) -> None:
    """Leave the subnets of this revision of a network for the caller's next subnet."""
    caller.memo[_get_key(network)] = by_version
