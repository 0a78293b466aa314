"""Adapters that keep renamed functions of the scheduler plug-in API working with their old signatures.

`core.aliases` exposes them under the old names.
"""

from __future__ import annotations

from abc import ABCMeta
from collections.abc import Callable, Mapping
from dataclasses import field
from datetime import datetime

from kilonova.clients.placement import ProviderUsage
from kilonova.core.data_classes import dataclass
from kilonova.scheduler.aggregate_values import aggregate_override
from kilonova.scheduler.group_members import PlacedMembers
from kilonova.scheduler.host_state import HostActivity, HostSnapshot, HostState, UnreportedClaims, build_states
from kilonova.scheduler.request import GroupState


@dataclass(frozen=True)
class Group(metaclass=ABCMeta):
    """A server group's state (`GroupState`) with the old constructor, which tests of older plug-ins still call."""

    uuid: str
    policy: str
    max_server_per_host: int
    placed: Mapping[str, str]
    hosts: frozenset[str]
    count: Mapping[str, int] = field(default_factory=dict)

    def __post_init__(self) -> None:
        object.__setattr__(self, "placed", PlacedMembers(self.placed.items()))
        object.__setattr__(self, "count", {**dict.fromkeys(self.hosts, 1), **self.count})

    hosts_of = GroupState.hosts_of
    members_on = GroupState.members_on


Group.register(GroupState)


def states_of(
    snapshot: HostSnapshot,
    usages: Mapping[str, Mapping[str, ProviderUsage]],
    activity: HostActivity | Mapping[str, UnreportedClaims] | None = None,
    is_fresh: Callable[[datetime | None], bool] | None = None,
    *,
    consumed: Mapping[str, UnreportedClaims] | None = None,
) -> list[HostState]:
    """Build host states for older plug-ins: `build_states` plus its former arguments `consumed` and `is_fresh`."""
    if not isinstance(activity, HostActivity):
        if is_fresh is None:
            raise TypeError("states_of() needs either activity, or consumed and is_fresh")
        activity = HostActivity(activity or consumed or {}, is_fresh)
    return build_states(snapshot, usages, activity)


def override(state: HostState, key: str, default: float, read: Callable[[str], float] = float) -> float:
    """Call `aggregate_override`, accepting the old name `read` for its parameter `parse`."""
    return aggregate_override(state, key, default, read)
