"""Writes the syntax of nftables."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from ipaddress import collapse_addresses
from typing import Any, Final, NamedTuple

IP: Final = {4: "ip", 6: "ip6"}
"""The name of the header of each IP version."""


class Chain(NamedTuple):
    """A chain. hook: the declaration of a base chain; empty for one that other chains call."""

    name: str
    rules: tuple[str, ...]
    hook: str = ""


Table = tuple[Chain, ...]


def chain(name: str, *rules: str) -> Chain:
    """Return a chain that others call. Empty rules are left out."""
    return Chain(name, tuple(filter(None, rules)))


def hook(name: str, *rules: str, priority: int = 0, kind: str = "filter", device: str = "") -> Chain:
    """Return a chain at the hook of this name. It accepts what its rules do not drop."""
    place = f"{name} device {device}" if device else name
    return chain(f"{kind}_{name}_{abs(priority)}", *rules)._replace(
        hook=f"type {kind} hook {place} priority {priority};"
    )


def one_of(values: Iterable[object]) -> str:
    """Return a set, which must not be empty."""
    return "{ " + ", ".join(dict.fromkeys(map(str, values))) + " }"


def ranges(prefixes: Iterable[Any]) -> str:
    """Return a set of address ranges of one IP version. They may overlap."""
    return one_of(collapse_addresses(prefixes))


def when(key: str, values: Iterable[object], then: str) -> str:
    """Return a rule for packets whose key has one of the values; no rule if there are none."""
    listed = list(values)
    return f"{key} {one_of(listed)} {then}" if listed else ""


def lookup(statement: str, entries: Mapping[Any, object]) -> str:
    """Return a rule that ends in a map; no rule if the map is empty."""
    return f"{statement} {one_of(f'{key} : {value}' for key, value in entries.items())}" if entries else ""


def quoted(link: str) -> str:
    """Return the name of a link."""
    return f'"{link}"'
