"""Builds the allocation candidates query of a request spec: request groups of resources and traits.

The unnamed group (suffix "") may be satisfied by several providers of a tree, a named group only by a single one.
"""

from __future__ import annotations

import logging
import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import field
from urllib.parse import urlencode

import os_resource_classes

from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.port_resources import get_request_groups
from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.scheduler.guest_features import needs
from kilonova.scheduler.plugins import Additions

LOG = logging.getLogger(__name__)

_KEY = re.compile(r"^(resources|trait)([A-Za-z0-9_-]{0,64}):(.+)$")
_CUSTOM = re.compile(r"^CUSTOM_[A-Z0-9_]+$")
_CLASSES = frozenset(os_resource_classes.STANDARDS)
_POLICIES = ("none", "isolate")


@dataclass(slots=True)
class RequestGroupBuilder:
    """One request group under construction."""

    resources: dict[str, int] = field(default_factory=dict)
    required: set[str] = field(default_factory=set)
    forbidden: set[str] = field(default_factory=set)
    member_of: list[str] = field(default_factory=list)
    in_tree: str | None = None

    def __bool__(self) -> bool:
        return bool(self.resources or self.required or self.forbidden or self.member_of or self.in_tree)


def to_query(
    spec: RequestSpec,
    additions: Additions,
    *,
    in_tree: str | None = None,
    limit: int | None = None,
    pinned: bool = True,
) -> str:
    """Return the query string of `GET /allocation_candidates`, URL-encoded and sorted by name and value.

    in_tree: uuid of the only provider tree to search.
    limit: maximum number of candidates.
    pinned: False requests VCPU in the place of PCPU, for hosts that do not report PCPU yet.
    """
    groups, policy = _build_groups(spec, pinned=pinned)
    unnamed = groups.setdefault("", RequestGroupBuilder())
    unnamed.member_of += [f"in:{','.join(sorted(uuids))}" for uuids in additions.aggregates]
    if additions.forbidden_aggregates:
        unnamed.member_of.append(f"!in:{','.join(sorted(additions.forbidden_aggregates))}")
    unnamed.in_tree = in_tree
    pairs = [pair for suffix, group in groups.items() if group for pair in _iter_query_parameters(suffix, group)]
    if policy is not None:
        pairs.append(("group_policy", policy))
    if additions.required or additions.forbidden:
        pairs.append(("root_required", _format_traits(additions.required, additions.forbidden)))
    pairs += [("same_subtree", ",".join(sorted(suffixes))) for suffixes in _iter_same_subtree(spec)]
    if limit is not None:
        pairs.append(("limit", str(limit)))
    return urlencode(sorted(pairs))


def sum_resources(spec: RequestSpec) -> dict[str, int]:
    """Return the amounts that a server needs, by resource class, over all request groups."""
    totals: Counter[str] = Counter()
    for group in _build_groups(spec)[0].values():
        totals.update(group.resources)
    return dict(totals)


def requested_traits(spec: RequestSpec) -> set[str]:
    """Return all traits that the request requires, over all request groups."""
    return {trait for group in _build_groups(spec)[0].values() for trait in group.required}


def _iter_same_subtree(spec: RequestSpec) -> Iterable[list[str]]:
    for entry in spec.requested_networks:
        if named := (entry.get("resource_request") or {}).get("same_subtree"):
            yield named


def _build_groups(spec: RequestSpec, *, pinned: bool = True) -> tuple[dict[str, RequestGroupBuilder], str | None]:
    groups, policy = _from_extra_specs(spec.flavor)
    named_by_flavor = sum(1 for suffix in groups if suffix)
    unnamed = groups.setdefault("", RequestGroupBuilder())
    for key, value in spec.image.properties.items():
        if key.startswith("trait:") and value == "required":
            unnamed.required.add(key.removeprefix("trait:"))
    _add_requested(groups, spec)
    for need in needs(spec, pinned=pinned):
        unnamed.resources.update(need.resources)
        unnamed.required |= need.required
        unnamed.forbidden |= need.forbidden
    _add_defaults(groups, spec)
    for group in groups.values():
        group.resources = {name: amount for name, amount in group.resources.items() if amount}
    named = [suffix for suffix, group in groups.items() if suffix and group]
    if len(named) > 1 and policy is None:
        LOG.warning("There are %d named request groups, but no group_policy in flavor %s", len(named), spec.flavor.name)
        if named_by_flavor <= 1:  # the flavor's author cannot know of the groups that ports and devices add
            LOG.info("Using group_policy=none for flavor %s, which has at most one named group", spec.flavor.name)
            policy = "none"
    return groups, policy


def _add_requested(groups: dict[str, RequestGroupBuilder], spec: RequestSpec) -> None:
    """Add the request groups of ports and devices.

    Raises ValueError if a group is empty or its name is missing or already used.
    """
    rows = [group for entry in spec.requested_networks for group in get_request_groups(entry)]
    for row in (*rows, *spec.requested_resources):
        if not row.requester or not (row.resources or row.required or row.forbidden):
            raise ValueError(f"The group of resources {row.requester!r} asks for nothing, or nobody asks for it.")
        if row.requester in groups:
            raise ValueError(f"Two groups of resources have the name {row.requester}.")
        groups[row.requester] = RequestGroupBuilder(dict(row.resources), set(row.required), set(row.forbidden))


def _from_extra_specs(flavor: FlavorSpec) -> tuple[dict[str, RequestGroupBuilder], str | None]:
    groups: dict[str, RequestGroupBuilder] = {}
    policy: str | None = None
    for key, value in flavor.extra_specs.items():
        if key == "group_policy":
            policy = value if value in _POLICIES else None
            if policy is None:
                LOG.warning("Ignoring group_policy=%s of flavor %s: it must be none or isolate", value, flavor.name)
            continue
        match = _KEY.match(key)
        if match is None:
            continue
        kind, suffix, name = match.groups()
        group = groups.setdefault(suffix, RequestGroupBuilder())
        valid = _add_resource(group, name, value) if kind == "resources" else _add_trait(group, name, value)
        if not valid:
            LOG.warning("Ignoring the extra spec %s=%s of flavor %s: not valid", key, value, flavor.name)
    return groups, policy


def _add_resource(group: RequestGroupBuilder, name: str, value: str) -> bool:
    if (name not in _CLASSES and not _CUSTOM.match(name)) or not value.strip().isdecimal():
        return False
    group.resources[name] = int(value)
    return True


def _add_trait(group: RequestGroupBuilder, name: str, value: str) -> bool:
    if value not in ("required", "forbidden"):
        return False
    (group.required if value == "required" else group.forbidden).add(name)
    return True


def _add_defaults(groups: dict[str, RequestGroupBuilder], spec: RequestSpec) -> None:
    """Add the flavor's CPUs, memory and disk, except for resource classes that extra specs set (even to zero)."""
    named = {name for group in groups.values() for name in group.resources}
    flavor, resources = spec.flavor, groups[""].resources
    if not named & {"VCPU", "PCPU"}:
        resources["VCPU"] = flavor.vcpus
    if "MEMORY_MB" not in named:
        resources["MEMORY_MB"] = flavor.memory_mb
    if "DISK_GB" not in named:
        swap_gb = -(-flavor.swap // 1024)
        resources["DISK_GB"] = flavor.ephemeral_gb + swap_gb + (0 if spec.is_bfv else flavor.root_gb)


def _iter_query_parameters(suffix: str, group: RequestGroupBuilder) -> Iterable[tuple[str, str]]:
    amounts = ",".join(f"{name}:{amount}" for name, amount in sorted(group.resources.items()))
    yield f"resources{suffix}", amounts
    if group.required or group.forbidden:
        yield f"required{suffix}", _format_traits(group.required, group.forbidden)
    for aggregates in group.member_of:
        yield f"member_of{suffix}", aggregates
    if group.in_tree is not None:
        yield f"in_tree{suffix}", group.in_tree


def _format_traits(required: Iterable[str], forbidden: Iterable[str]) -> str:
    return ",".join([*sorted(required), *(f"!{trait}" for trait in sorted(forbidden))])
