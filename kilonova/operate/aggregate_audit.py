"""Audits host aggregates for unused or misspelled metadata, hosts in no aggregate, and one-way isolation.

Isolation has two directions: a flavor, image or project is scheduled only to these hosts, and these hosts accept only
that flavor, image or project. Most scheduler plug-ins enforce only one direction.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import field
from typing import Final

from kilonova.core.data_classes import dataclass
from kilonova.core.image_properties import PRESENT_NAMES
from kilonova.scheduler import registry
from kilonova.scheduler.settings import SchedulerSettings

UNUSED_PROPERTY, HOST_WITHOUT_AGGREGATE, WRONG_KEY, ONE_WAY = (
    "dead-property",
    "host-in-no-aggregate",
    "wrong-key",
    "one-way-lock",
)
KINDS: Final = (UNUSED_PROPERTY, HOST_WITHOUT_AGGREGATE, WRONG_KEY, ONE_WAY)

_TENANT: Final = "filter_tenant_id"
_NECTAR: Final = "nectar:filter_tenant_id"
_TAGS: Final = "nectar:project-tags"
_TYPE: Final = "instance_type"
_ZONE: Final = "availability_zone"
_TRAIT: Final = "trait:"
_SCOPE: Final = "aggregate_instance_extra_specs:"
_NUMBERED: Final = re.compile(r"^(?P<key>.*\D)\d+$")


@dataclass(frozen=True, slots=True)
class Aggregate:
    """A host aggregate with its hosts and metadata."""

    name: str
    hosts: frozenset[str]
    metadata: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class CloudState:
    """The input of the aggregate audit: aggregates, hosts, scheduler settings, flavors and traits.

    flavors: extra specs by the flavor's name.
    traits: for each trait in aggregates' metadata, the hosts that have it.
    """

    aggregates: Sequence[Aggregate]
    hosts: frozenset[str]
    settings: SchedulerSettings
    flavors: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    traits: Mapping[str, frozenset[str]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Finding:
    """A problem found by the aggregate audit. subject: name of the affected aggregate or host."""

    kind: str
    subject: str
    text: str


def audit(state: CloudState) -> list[Finding]:
    """Run all aggregate checks and return their findings, ordered by kind."""
    checks: tuple[Callable[[CloudState], Iterable[Finding]], ...] = (
        _check_unused_properties,
        _check_hosts_without_aggregate,
        _check_keys,
        _check_isolation,
    )
    return [finding for check in checks for finding in check(state)]


def get_required_traits(aggregates: Iterable[Aggregate]) -> set[str]:
    """Return the traits that aggregates require (metadata `trait:…`)."""
    return {key.removeprefix(_TRAIT) for row in aggregates for key in row.metadata if key.startswith(_TRAIT)}


# -- plug-ins that read a property ------------------------------------------------------------------------------------


def _get_enabled_filters(state: CloudState) -> frozenset[str]:
    return frozenset(name.rpartition(".")[2] for name in state.settings.enabled_filters)


def _find_plugins_using(state: CloudState, key: str) -> list[tuple[str, bool]]:
    """Return the scheduler plug-ins that use a metadata key, each with whether it is enabled."""
    settings, active = state.settings, _get_enabled_filters(state)
    plugins: list[tuple[str, bool]] = []
    if key == _ZONE:
        plugins.append(("map_az_to_placement_aggregate", True))
    if key.startswith(_TENANT):
        plugins.append(
            ("[scheduler] limit_tenants_to_placement_aggregate", settings.limit_tenants_to_placement_aggregate)
        )
        plugins.append(("AggregateMultiTenancyIsolation", "AggregateMultiTenancyIsolation" in active))
    if key.startswith(_TRAIT):
        plugins.append(
            ("[scheduler] enable_isolated_aggregate_filtering", settings.enable_isolated_aggregate_filtering)
        )
    by_filter = {
        _NECTAR: "NectarAggregateMultiTenancyIsolation",
        _TAGS: "ProjectTagsFilter",
        _TYPE: "AggregateTypeAffinityFilter",
        "max_io_ops_per_host": "AggregateIoOpsFilter",
        "max_instances_per_host": "AggregateNumInstancesFilter",
    }
    if key in by_filter:
        plugins.append((by_filter[key], by_filter[key] in active))
    if _is_image_property(settings, key):
        plugins.append(("AggregateImagePropertiesIsolation", "AggregateImagePropertiesIsolation" in active))
    enabled = registry.load_enabled_weighers(settings)
    plugins += [(row.name, row in enabled) for row in registry.WEIGHERS.values() if row.metadata_key == key]
    if _find_flavors_requiring(state, key):
        plugins.append(("AggregateInstanceExtraSpecsFilter", "AggregateInstanceExtraSpecsFilter" in active))
    return plugins


def _is_image_property(settings: SchedulerSettings, key: str) -> bool:
    namespace = settings.aggregate_image_properties_isolation_namespace
    prefix = f"{namespace}{settings.aggregate_image_properties_isolation_separator}" if namespace else ""
    return key.startswith(prefix) and key.removeprefix(prefix) in PRESENT_NAMES


def _find_flavors_requiring(state: CloudState, key: str) -> list[str]:
    """Return the flavors whose extra specs require the key in an aggregate."""
    return sorted(
        name for name, specs in state.flavors.items() if f"{_SCOPE}{key}" in specs or (key in specs and ":" not in key)
    )


def _check_unused_properties(state: CloudState) -> Iterator[Finding]:
    for row in state.aggregates:
        for key in sorted(row.metadata):
            readers = _find_plugins_using(state, key)
            if any(on for _, on in readers) or _guess_intended_key(key):
                continue
            names = " or ".join(name for name, _ in readers)
            if not names and "AggregateInstanceExtraSpecsFilter" in _get_enabled_filters(state):
                text = f"no flavor asks for {key} and nothing else reads it: remove it, or give a flavor {_SCOPE}{key}."
            else:
                text = f"nothing reads {key}: " + (f"enable {names}, or remove it." if names else "remove it.")
            yield Finding(UNUSED_PROPERTY, row.name, text)


def _check_hosts_without_aggregate(state: CloudState) -> Iterator[Finding]:
    grouped = {host for row in state.aggregates for host in row.hosts}
    for host in sorted(state.hosts - grouped):
        yield Finding(
            HOST_WITHOUT_AGGREGATE,
            host,
            "it is in no aggregate: any server that is not confined to an aggregate may land on it.",
        )


# -- wrong keys and values --------------------------------------------------------------------------------------------


def _guess_intended_key(key: str) -> str:
    """Return an aggregate metadata key without its unsupported numeric suffix, as the likely intended key.

    Returns "" if the key does not have this mistake.
    """
    match = _NUMBERED.match(key)
    intended = match["key"].rstrip("_-") if match else ""
    return (
        intended if intended in (_NECTAR, _TAGS, _TYPE, _ZONE, "max_io_ops_per_host", "max_instances_per_host") else ""
    )


def _check_keys(state: CloudState) -> Iterator[Finding]:
    for row in state.aggregates:
        for key, value in sorted(row.metadata.items()):
            if text := _describe_key_error(state, key, value):
                yield Finding(WRONG_KEY, row.name, text)


def _describe_key_error(state: CloudState, key: str, value: str) -> str:
    if intended := _guess_intended_key(key):
        return f"{key} is read by nothing: put a list with commas under {intended}, without a number."
    if key.startswith(_TENANT) and "," in value and state.settings.limit_tenants_to_placement_aggregate:
        return f"{key} holds a list, which never matches a project: use {_TENANT}1, {_TENANT}2 … with one project each."
    if key == _ZONE and "," in value:
        return f"{key} is {value!r}: a host is in one zone, and a zone's name has no comma."
    if key.startswith(_TRAIT) and value != "required":
        return f"{key} is {value!r}: only `required` reserves an aggregate for a trait."
    if key.startswith(_SCOPE):
        return f"{key} has the scope that belongs in a flavor: the aggregate's key is {key.removeprefix(_SCOPE)}."
    return ""


# -- one-way isolation ------------------------------------------------------------------------------------------------


def _check_isolation(state: CloudState) -> Iterator[Finding]:
    for row in state.aggregates:
        for check in (
            _check_flavor_isolation,
            _check_project_isolation,
            _check_image_isolation,
            _check_trait_isolation,
        ):
            for text in check(state, row):
                yield Finding(ONE_WAY, row.name, text)


def _check_flavor_isolation(state: CloudState, row: Aggregate) -> Iterator[str]:
    active = _get_enabled_filters(state)
    confined: set[str] = set()
    if "AggregateInstanceExtraSpecsFilter" in active:
        confined = {name for key in row.metadata for name in _find_flavors_requiring(state, key)}
    admitted = _split_list(row.metadata.get(_TYPE, "")) if "AggregateTypeAffinityFilter" in active else set()
    if confined and not admitted:
        yield (
            f"flavors {_format_names(confined)} go nowhere else, but other flavors "
            f"are not kept out: list them in {_TYPE} "
            "and enable AggregateTypeAffinityFilter."
        )
    if free := admitted - confined:
        yield (
            f"only flavors {_format_names(admitted)} are admitted, but "
            f"{_format_names(free)} may go elsewhere too: add an extra "
            f"spec {_SCOPE}KEY that matches this aggregate, and enable AggregateInstanceExtraSpecsFilter."
        )


def _check_project_isolation(state: CloudState, row: Aggregate) -> Iterator[str]:
    active, settings = _get_enabled_filters(state), state.settings
    tenants = {value for key, value in row.metadata.items() if key.startswith(_TENANT)}
    confined = tenants if settings.limit_tenants_to_placement_aggregate else set()
    listed = {part for value in tenants for part in _split_list(value)}
    reserved = listed if "AggregateMultiTenancyIsolation" in active else set()
    if "NectarAggregateMultiTenancyIsolation" in active:
        reserved = reserved | _split_list(row.metadata.get(_NECTAR, ""))
    if confined and not reserved:
        yield (
            f"projects {_format_names(confined)} go nowhere else, but other projects are not kept out: enable "
            f"NectarAggregateMultiTenancyIsolation with {_NECTAR}, or AggregateMultiTenancyIsolation."
        )
    if free := reserved - confined:
        yield (
            f"projects {_format_names(free)} are admitted, but may go elsewhere "
            f"too: give each a key {_TENANT}N and set "
            "[scheduler] limit_tenants_to_placement_aggregate."
        )
    if row.metadata.get(_TAGS) and "ProjectTagsFilter" in active and not reserved:
        yield "projects with its tags go nowhere else, but other projects are not kept out."


def _check_image_isolation(state: CloudState, row: Aggregate) -> Iterator[str]:
    if "AggregateImagePropertiesIsolation" not in _get_enabled_filters(state):
        return
    for key in sorted(key for key in row.metadata if _is_image_property(state.settings, key)):
        yield (
            f"{key} keeps out only images with another value: images without it are admitted, and those with it may go "
            "elsewhere. Only traits lock images both ways (trait:T=required)."
        )


def _check_trait_isolation(state: CloudState, row: Aggregate) -> Iterator[str]:
    if not state.settings.enable_isolated_aggregate_filtering:
        return
    for key in sorted(key for key, value in row.metadata.items() if key.startswith(_TRAIT) and value == "required"):
        trait = key.removeprefix(_TRAIT)
        with_trait = state.traits.get(trait, frozenset())
        reserved = {host for other in state.aggregates if other.metadata.get(key) == "required" for host in other.hosts}
        if lacking := row.hosts - with_trait:
            yield f"hosts {_format_names(lacking)} accept no server: they lack the trait {trait} of their aggregate."
        if unreserved := with_trait - reserved:
            yield (
                f"servers with {trait} may go to {_format_names(unreserved)} too, which "
                "are in no aggregate reserved for it."
            )


def _split_list(text: str) -> set[str]:
    return {part.strip() for part in text.split(",") if part.strip()}


def _format_names(names: Iterable[str]) -> str:
    listed = sorted(names)
    return ", ".join(listed[:5]) + (f" and {len(listed) - 5} more" if len(listed) > 5 else "")
