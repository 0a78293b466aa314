"""Set operations on lists of CIDRs of one IP version."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Any


def merge(cidrs: Iterable[str]) -> list[str]:
    """Return the shortest list of CIDRs that covers the same addresses, in ascending order."""
    return subtract(cidrs, ())


def subtract(cidrs: Iterable[str], removed: Iterable[str]) -> list[str]:
    """Return the addresses of `cidrs` that are not in `removed`, as the shortest ascending list of CIDRs."""
    holes = _parse(removed)
    remaining: list[Any] = []
    for network in _parse(cidrs):
        kind, start, end = type(network[0]), int(network[0]), int(network[-1])
        for hole in filter(network.overlaps, holes):
            if start < int(hole[0]):
                remaining += ipaddress.summarize_address_range(kind(start), hole[0] - 1)
            start = int(hole[-1]) + 1
        if start <= end:
            remaining += ipaddress.summarize_address_range(kind(start), kind(end))
    return [str(network) for network in remaining]


def overlap(first: Iterable[str], second: Iterable[str]) -> bool:
    """Return whether two lists of CIDRs have an address in common."""
    merged = merge(first)
    return subtract(merged, second) != merged


def _parse(cidrs: Iterable[str]) -> list[Any]:
    networks: list[Any] = [ipaddress.ip_network(cidr) for cidr in cidrs]
    return list(ipaddress.collapse_addresses(networks))
