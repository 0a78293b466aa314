"""The messages with which the scheduler's planner is asked for moves, and the hypervisor check of a live migration."""

from __future__ import annotations

from typing import Any, Literal, Protocol

import msgspec

from kilonova.core.scheduling.request_spec import RequestSpec

Goal = Literal["spread", "pack"]


class Preference(msgspec.Struct, frozen=True):
    """Hosts that a server gets before the others, or with `avoided` after them, whatever their weights."""

    hosts: frozenset[str]
    avoided: bool = False


class HostRule(msgspec.Struct, frozen=True, omit_defaults=True):
    """The hosts that a planned server may get.

    only: None for all hosts. refusal: the reason that a plan gives if none of them accepts the server.
    preferences: the most important one first.
    """

    only: frozenset[str] | None = None
    refusal: str = ""
    preferences: tuple[Preference, ...] = ()

    def get_penalty(self, host: str) -> tuple[bool, ...]:
        """Return for each preference whether a host fails it."""
        return tuple((host in each.hosts) == each.avoided for each in self.preferences)


class MovableServer(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """A server that a rebalancing may move.

    spec: the index of its request spec in `PlanRebalance.specs`.
    live: it would be live-migrated.
    networks: its `RequestSpec.requested_networks`, which servers cannot share.
    protecting: the index in `PlanRebalance.protecting` of the only hosts that keep it protected, if it is.
    """

    uuid: str
    host: str
    spec: int
    live: bool = True
    networks: tuple[dict[str, Any], ...] = ()
    protecting: int | None = None


class PlanRebalance(msgspec.Struct, frozen=True):
    """A request to plan a rebalancing, without claiming resources.

    specs: the distinct request specs of the servers.
    pinned_hosts: the hosts that also have servers which cannot move.
    hosts: the only hosts that may lose or get servers; None for all.
    threshold: the difference of two hosts' loads, from 0 to 1, up to which `spread` moves nothing between them.
    """

    goal: Goal
    specs: tuple[RequestSpec, ...]
    servers: tuple[MovableServer, ...]
    max_moves: int
    pinned_hosts: tuple[str, ...] = ()
    hosts: tuple[str, ...] | None = None
    threshold: float = 0.0
    protecting: tuple[frozenset[str], ...] = ()


class PlannedMove(msgspec.Struct, frozen=True):
    """One move of a rebalancing, with the reason for it."""

    server: str
    destination: str
    reason: str


class HostLoad(msgspec.Struct, frozen=True):
    """A host's load before and after a plan: the largest allocated share of its CPUs and memory, from 0 to 1."""

    host: str
    before: float
    after: float


class PlannedRebalance(msgspec.Struct, frozen=True):
    """The planner's result for a rebalancing.

    moves: in an order in which they can be made.
    reasons: by server, why no host accepts it although its move would serve the goal.
    hosts: the loads of the hosts that take part.
    limited: `max_moves` has ended the plan before the goal was reached.
    """

    moves: tuple[PlannedMove, ...]
    reasons: dict[str, str]
    hosts: tuple[HostLoad, ...]
    limited: bool = False


class Hypervisor(Protocol):
    """The fields of a compute node that a live migration compares."""

    @property
    def hypervisor_type(self) -> str: ...

    @property
    def hypervisor_version(self) -> int: ...


def find_hypervisor_mismatch(source: Hypervisor | None, destination: Hypervisor | None) -> str | None:
    """Return why no guest can be live-migrated between these hypervisors, or None if it can."""
    if source is None or destination is None or destination.hypervisor_type != source.hypervisor_type:
        return "the destination has another type of hypervisor"
    if destination.hypervisor_version < source.hypervisor_version:
        return "the destination has an older hypervisor"
    return None
