"""Server group policies and the filters and weighers that enforce them.

A request whose policy has no enabled plug-in is refused, because nothing would enforce the policy.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from typing import Final

from kilonova.core.scheduling.errors import UnsupportedPolicy
from kilonova.scheduler.plugins import Filter
from kilonova.scheduler.request import GroupState

LOG = logging.getLogger(__name__)

POLICY_PLUGINS: Final = {
    "affinity": ("enabled_filters", "ServerGroupAffinityFilter"),
    "anti-affinity": ("enabled_filters", "ServerGroupAntiAffinityFilter"),
    "soft-affinity": ("weight_classes", "ServerGroupSoftAffinityWeigher"),
    "soft-anti-affinity": ("weight_classes", "ServerGroupSoftAntiAffinityWeigher"),
}
"""Policy to (option that enables its plug-in, name of the plug-in)."""


def get_enforcing_filters(group: GroupState | None, filters: Sequence[Filter]) -> Sequence[Filter]:
    """Return the scheduler filter that enforces the server group's policy, if there is such a filter.

    Unlike other filters, it runs even if the request forces a host.
    """
    plugin = POLICY_PLUGINS[group.policy][1] if group is not None and group.policy in POLICY_PLUGINS else None
    return [row for row in filters if row.name == plugin]


def check(group: GroupState | None, enabled: Iterable[str]) -> None:
    """Raise UnsupportedPolicy when the group's policy needs a plug-in that is not enabled."""
    if group is None or group.policy not in POLICY_PLUGINS:
        return
    option, plugin = POLICY_PLUGINS[group.policy]
    if plugin not in enabled:
        LOG.error("Server group %s has policy %s, but %s does not name %s", group.uuid, group.policy, option, plugin)
        raise UnsupportedPolicy(
            reason=f"Server group policy {group.policy} is not supported here: {option} does not name {plugin}."
        )
