"""The result of a capacity query: how many more servers of one kind fit, in total, by zone and by aggregate."""

from __future__ import annotations

import msgspec


class HostGroupCapacity(msgspec.Struct, frozen=True):
    """How many more servers of the queried kind fit into one availability zone or aggregate.

    hosts: number of hosts with room for at least one more server.
    fits: number of servers that still fit.
    runs_out_first: the resource class or scheduler filter that limits the most hosts.
    """

    name: str
    hosts: int
    fits: int
    runs_out_first: str = ""


class LimitingFactor(msgspec.Struct, frozen=True):
    """A resource class or scheduler filter that limits capacity, and the number of hosts that it limits."""

    name: str
    hosts: int


class Capacity(msgspec.Struct, frozen=True):
    """The number of servers of one kind that still fit on all hosts.

    explanation: a short reason when no server fits.
    answer: a human-readable summary.
    """

    fits: int
    hosts: int
    zones: tuple[HostGroupCapacity, ...] = ()
    aggregates: tuple[HostGroupCapacity, ...] = ()
    limits: tuple[LimitingFactor, ...] = ()
    explanation: str = ""
    answer: str = ""
