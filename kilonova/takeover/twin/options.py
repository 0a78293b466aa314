"""The options of nova.conf that a twin takes over: those that decide where servers go, and the default quotas."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from kilonova.conf.applications import DECLARED
from kilonova.conf.config_files import escape, format_key, locate, read_assignments
from kilonova.core.data_classes import dataclass

_GROUPS: Final = ("filter_scheduler", "metrics", "quota", "scheduler")
_KEYS: Final = (
    "DEFAULT.allow_resize_to_same_host",
    "DEFAULT.default_availability_zone",
    "DEFAULT.default_schedule_zone",
    "DEFAULT.instance_name_template",
    "DEFAULT.internal_service_availability_zone",
    "DEFAULT.max_local_block_devices",
    "DEFAULT.restrict_zones",
    "DEFAULT.shelved_offload_time",
    "cinder.cross_az_attach",
    "compute.packing_host_numa_cells_allocation_strategy",
    "pci.alias",
    "placement.allocation_candidates_generation_strategy",
    "placement.max_allocation_candidates",
    "placement.randomize_allocation_candidates",
    "workarounds.disable_fallback_pcpu_query",
)
_HEAD: Final = (
    "# The options of the twin, from Nova's files. Those of --config-file take precedence.",
    "[reconcilers]",
    "report_only = true",
)
_UNIFIED_LIMITS, _NO_QUOTAS = "nova.quota.UnifiedLimitsDriver", "nova.quota.NoopQuotaDriver"


@dataclass(frozen=True)
class CarriedOptions:
    """The twin's configuration file.

    origins: for a line's number, the `file:line` in Nova's files.
    notes: sentences about options that work differently in the twin.
    """

    text: str
    origins: dict[int, str]
    notes: list[str]


def carry_over(files: Sequence[Path], conf: Any, placement_conf: Any) -> CarriedOptions:
    """Select the allowed options that Nova's files set. conf, placement_conf: these files, loaded."""
    assignments = read_assignments(map(str, files))
    keys = {line.key for line in assignments if line.key in _KEYS or line.key.partition(".")[0] in _GROUPS}
    lines, origins, previous = list(_HEAD), {}, ""
    for key in sorted(keys & DECLARED.keys()):
        group, _, name = key.partition(".")
        source = placement_conf if group == "placement" else conf
        value = (source if group == "DEFAULT" else source[group])[name]
        if group != previous:
            lines += ["", f"[{(previous := group)}]"]
        for item in value if DECLARED[key].multi else [_NO_QUOTAS if value == _UNIFIED_LIMITS else value]:
            lines.append(f"{name} = {_format_value(item)}")
            origins[len(lines)] = locate(key, assignments)
    ignored = [
        f"{locate(key, assignments)}: {format_key(key)} has no effect in Kilonova."
        for key in sorted(keys - DECLARED.keys())
    ]
    return CarriedOptions("\n".join(lines) + "\n", origins, ignored + _list_notes(conf))


def _format_value(value: Any) -> str:
    text = ",".join(value) if isinstance(value, list) else "" if value is None else str(value)
    return str(escape(text.replace("\n", " ")))


def _list_notes(conf: Any) -> list[str]:
    filters = conf.filter_scheduler.enabled_filters
    needs = {
        "quota.driver": (conf.quota.driver == _UNIFIED_LIMITS, "Keystone's limits", "has no quotas"),
        "scheduler.query_placement_for_routed_network_aggregates": (
            conf.scheduler.query_placement_for_routed_network_aggregates,
            "Neutron's segments",
            "lets every host reach every network",
        ),
        "filter_scheduler.enabled_filters": (
            "ProjectTagsFilter" in filters or "RestrictedZoneFilter" in filters,
            "the tags and zones of Keystone's projects",
            "has projects without them",
        ),
    }
    return [
        f"{format_key(key)} needs {what}, which are not copied: the twin {effect}."
        for key, (applies, what, effect) in needs.items()
        if applies
    ]
