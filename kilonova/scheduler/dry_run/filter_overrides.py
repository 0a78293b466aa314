"""Enables or disables filters and request filters for one dry run, without changing the live pipeline."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from kilonova.core.scheduling.eligibility import FilterSwitch
from kilonova.core.scheduling.errors import UnknownPlugin
from kilonova.scheduler import registry
from kilonova.scheduler.pipeline_components import Pipeline
from kilonova.scheduler.plugins import Filter, RequestFilter
from kilonova.scheduler.settings import SchedulerSettings

_OPTIONS: Final = {
    "RestrictedZoneFilter": "restrict_zones",
    "routed_networks_filter": "query_placement_for_routed_network_aggregates",
}
"""Filters whose data is loaded only if an option is set, with that option. An override changes both."""


def list_switches(pipeline: Pipeline, settings: SchedulerSettings) -> tuple[FilterSwitch, ...]:
    """List all request filters and all built-in and configured filters, each with whether it is enabled."""
    return (
        *(FilterSwitch(row.name, "request filter", row.enabled(settings)) for row in pipeline.request_filters),
        *(
            FilterSwitch(name, "filter", row in pipeline.filters)
            for name, row in sorted(_collect_filters(pipeline).items())
        ),
    )


def apply_switches(
    pipeline: Pipeline, settings: SchedulerSettings, switches: Mapping[str, bool]
) -> tuple[Pipeline, SchedulerSettings]:
    """Return a copy of the pipeline and settings with the given filters enabled or disabled.

    Newly enabled filters run last. Raises UnknownPlugin if a filter name does not exist.
    """
    enabled = {row.name: row.enabled for row in list_switches(pipeline, settings)}
    if unknown := switches.keys() - enabled.keys():
        raise UnknownPlugin(option="The request", name=min(unknown), known=", ".join(enabled))
    enabled |= switches
    changed = replace(
        pipeline,
        filters=tuple(row for name, row in _collect_filters(pipeline).items() if enabled[name]),
        request_filters=tuple(_force_enabled(row, enabled[row.name]) for row in pipeline.request_filters),
    )
    options: dict[str, Any] = {option: switches[name] for name, option in _OPTIONS.items() if name in switches}
    return changed, replace(settings, **options)


def _collect_filters(pipeline: Pipeline) -> dict[str, Filter]:
    """Return the pipeline's filters in their order, then the other built-in ones."""
    configured = {row.name: row for row in pipeline.filters}
    return {**configured, **registry.FILTERS, **configured}


def _force_enabled(row: RequestFilter, enabled: bool) -> RequestFilter:
    return replace(row, enabled=lambda _settings: enabled)
