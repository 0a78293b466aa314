"""ServerGroupSoftAffinityWeigher and ServerGroupSoftAntiAffinityWeigher: prefer or avoid hosts of group members."""

from __future__ import annotations

from collections.abc import Sequence

from kilonova.scheduler.host_state import HostState
from kilonova.scheduler.plugins import Weigher
from kilonova.scheduler.request import Request


def _weigh_soft_affinity(request: Request, states: Sequence[HostState]) -> Sequence[float] | None:
    group = request.group
    if group is None or group.policy != "soft-affinity":
        return None
    return [group.count.get(state.host, 0) for state in states]


def _weigh_soft_anti_affinity(request: Request, states: Sequence[HostState]) -> Sequence[float] | None:
    group = request.group
    if group is None or group.policy != "soft-anti-affinity":
        return None
    return [-group.count.get(state.host, 0) for state in states]


SOFT_AFFINITY = Weigher("ServerGroupSoftAffinityWeigher", _weigh_soft_affinity, "soft_affinity_weight_multiplier")
SOFT_ANTI_AFFINITY = Weigher(
    "ServerGroupSoftAntiAffinityWeigher", _weigh_soft_anti_affinity, "soft_anti_affinity_weight_multiplier"
)
