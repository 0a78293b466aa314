"""The result of a capacity query: how many more servers of one kind fit, in total, by zone and by aggregate."""

from __future__ import annotations

import msgspec


class HostGroupCapacity(msgspec.Struct, frozen=True):
    """The capacity of one availability zone or aggregate.

    hosts: number of hosts that take at least one more server. fits: number of servers. runs_out_first: the resource
    class or filter that limits most hosts.
    """

    name: str
    hosts: int
    fits: int
    runs_out_first: str = ""


class LimitingFactor(msgspec.Struct, frozen=True):
    """A resource class or filter, and the number of hosts on which it prevents one more server."""

    name: str
    hosts: int


class Capacity(msgspec.Struct, frozen=True):
    """The number of servers of one kind that still fit on all hosts.

    explanation: a short reason when no server fits. answer: a human-readable summary.
    """

    fits: int
    hosts: int
    zones: tuple[HostGroupCapacity, ...] = ()
    aggregates: tuple[HostGroupCapacity, ...] = ()
    limits: tuple[LimitingFactor, ...] = ()
    explanation: str = ""
    answer: str = ""
