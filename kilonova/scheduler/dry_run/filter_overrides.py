"""Switches filters and request filters on and off for one dry run. The scheduler's own pipeline stays as it is."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from kilonova.core.scheduling.eligibility import FilterSwitch
from kilonova.core.scheduling.errors import UnknownPlugin
from kilonova.scheduler import registry
from kilonova.scheduler.parts import Pipeline
from kilonova.scheduler.plugins import Filter, RequestFilter
from kilonova.scheduler.settings import SchedulerSettings

_OPTIONS: Final = {
    "RestrictedZoneFilter": "restrict_zones",
    "routed_networks_filter": "query_placement_for_routed_network_aggregates",
}
"""Filters that get their data only if an option is set. It is switched with them."""


def positions(pipeline: Pipeline, settings: SchedulerSettings) -> tuple[FilterSwitch, ...]:
    """Return all request filters, and the built-in and configured filters, each with whether the pipeline runs it."""
    return (
        *(FilterSwitch(row.name, "request filter", row.enabled(settings)) for row in pipeline.request_filters),
        *(FilterSwitch(name, "filter", row in pipeline.filters) for name, row in sorted(_filters(pipeline).items())),
    )


def switched(
    pipeline: Pipeline, settings: SchedulerSettings, switches: Mapping[str, bool]
) -> tuple[Pipeline, SchedulerSettings]:
    """Return a pipeline and settings with these filters on or off. Added filters run last. Raises UnknownPlugin."""
    enabled = {row.name: row.enabled for row in positions(pipeline, settings)}
    if unknown := switches.keys() - enabled.keys():
        raise UnknownPlugin(option="The request", name=min(unknown), known=", ".join(enabled))
    enabled |= switches
    changed = replace(
        pipeline,
        filters=tuple(row for name, row in _filters(pipeline).items() if enabled[name]),
        request_filters=tuple(_fixed(row, enabled[row.name]) for row in pipeline.request_filters),
    )
    options: dict[str, Any] = {option: switches[name] for name, option in _OPTIONS.items() if name in switches}
    return changed, replace(settings, **options)


def _filters(pipeline: Pipeline) -> dict[str, Filter]:
    """Return the pipeline's filters in their order, then the other built-in ones."""
    configured = {row.name: row for row in pipeline.filters}
    return {**configured, **registry.FILTERS, **configured}


def _fixed(row: RequestFilter, enabled: bool) -> RequestFilter:
    return replace(row, enabled=lambda _settings: enabled)
