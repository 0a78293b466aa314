"""Helpers that build nftables chains and format nftables rule syntax."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from ipaddress import collapse_addresses
from typing import Any, Final, NamedTuple

IP: Final = {4: "ip", 6: "ip6"}
"""The name of the header of each IP version."""


class Chain(NamedTuple):
    """An nftables chain. `hook` is the declaration of a base chain, or empty for a regular chain."""

    name: str
    rules: tuple[str, ...]
    hook: str = ""


Table = tuple[Chain, ...]


def chain(name: str, *rules: str) -> Chain:
    """Return a regular (non-base) nftables chain, skipping empty rules."""
    return Chain(name, tuple(filter(None, rules)))


def hook(name: str, *rules: str, priority: int = 0, kind: str = "filter", device: str = "") -> Chain:
    """Return a base chain on the netfilter hook `name`, with the default policy accept."""
    place = f"{name} device {device}" if device else name
    return chain(f"{kind}_{name}_{abs(priority)}", *rules)._replace(
        hook=f"type {kind} hook {place} priority {priority};"
    )


def format_set(values: Iterable[object]) -> str:
    """Format the values, of which there must be at least one, as an anonymous nftables set."""
    return "{ " + ", ".join(dict.fromkeys(map(str, values))) + " }"


def format_ranges(prefixes: Iterable[Any]) -> str:
    """Format IP prefixes of one version as an nftables set, merging overlapping prefixes."""
    return format_set(collapse_addresses(prefixes))


def format_match(key: str, values: Iterable[object], then: str) -> str:
    """Return a rule that applies `then` if `key` has one of the values, or "" if there are no values."""
    listed = list(values)
    return f"{key} {format_set(listed)} {then}" if listed else ""


def format_map(statement: str, entries: Mapping[Any, object]) -> str:
    """Return `statement` followed by an nftables map of the entries, or "" if there are no entries."""
    return f"{statement} {format_set(f'{key} : {value}' for key, value in entries.items())}" if entries else ""


def quote(link: str) -> str:
    """Quote an interface name for use in an nftables rule."""
    return f'"{link}"'
