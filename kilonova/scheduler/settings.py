"""The scheduler's options as one frozen value. Names and defaults are Nova's, so that a nova.conf keeps its meaning.

The pipeline gets this value as an argument and never reads the configuration itself.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Sequence
from typing import Any

from kilonova.conf.settings import get_default, option, read_settings
from kilonova.core.data_classes import dataclass

LOG = logging.getLogger(__name__)

DEFAULT_FILTERS: tuple[str, ...] = get_default("filter_scheduler.enabled_filters")
ALL_CANDIDATES = 1_000_000  # a limit for allocation candidates that leaves out no host


@dataclass(frozen=True, slots=True)
class SchedulerSettings:
    """The options that the scheduler and its plug-ins read."""

    default_availability_zone: str = option("DEFAULT.default_availability_zone")
    service_down_time: int = option("DEFAULT.service_down_time")
    report_interval: int = option("DEFAULT.report_interval")
    restrict_zones: bool = option("DEFAULT.restrict_zones")
    max_attempts: int = option("scheduler.max_attempts")
    max_placement_results: int = option("scheduler.max_placement_results")
    log_hosts: int = option("scheduler.log_hosts")
    limit_tenants_to_placement_aggregate: bool = option("scheduler.limit_tenants_to_placement_aggregate")
    placement_aggregate_required_for_tenants: bool = option("scheduler.placement_aggregate_required_for_tenants")
    query_placement_for_image_type_support: bool = option("scheduler.query_placement_for_image_type_support")
    enable_isolated_aggregate_filtering: bool = option("scheduler.enable_isolated_aggregate_filtering")
    image_metadata_prefilter: bool = option("scheduler.image_metadata_prefilter")
    query_placement_for_routed_network_aggregates: bool = option(
        "scheduler.query_placement_for_routed_network_aggregates"
    )
    request_filters: tuple[str, ...] = option("scheduler.request_filters")
    disable_fallback_pcpu_query: bool = option("workarounds.disable_fallback_pcpu_query")
    host_subset_size: int = option("filter_scheduler.host_subset_size")
    shuffle_best_same_weighed_hosts: bool = option("filter_scheduler.shuffle_best_same_weighed_hosts")
    available_filters: tuple[str, ...] = option("filter_scheduler.available_filters")
    enabled_filters: tuple[str, ...] = option("filter_scheduler.enabled_filters")
    weight_classes: tuple[str, ...] = option("filter_scheduler.weight_classes")
    image_properties_default_architecture: str | None = option("filter_scheduler.image_properties_default_architecture")
    max_io_ops_per_host: int = option("filter_scheduler.max_io_ops_per_host")
    max_instances_per_host: int = option("filter_scheduler.max_instances_per_host")
    isolated_images: tuple[str, ...] = option("filter_scheduler.isolated_images")
    isolated_hosts: tuple[str, ...] = option("filter_scheduler.isolated_hosts")
    restrict_isolated_hosts_to_isolated_images: bool = option(
        "filter_scheduler.restrict_isolated_hosts_to_isolated_images"
    )
    aggregate_image_properties_isolation_namespace: str | None = option(
        "filter_scheduler.aggregate_image_properties_isolation_namespace"
    )
    aggregate_image_properties_isolation_separator: str = option(
        "filter_scheduler.aggregate_image_properties_isolation_separator"
    )
    ram_weight_multiplier: float = option("filter_scheduler.ram_weight_multiplier")
    cpu_weight_multiplier: float = option("filter_scheduler.cpu_weight_multiplier")
    disk_weight_multiplier: float = option("filter_scheduler.disk_weight_multiplier")
    io_ops_weight_multiplier: float = option("filter_scheduler.io_ops_weight_multiplier")
    hypervisor_version_weight_multiplier: float = option("filter_scheduler.hypervisor_version_weight_multiplier")
    num_instances_weight_multiplier: float = option("filter_scheduler.num_instances_weight_multiplier")
    build_failure_weight_multiplier: float = option("filter_scheduler.build_failure_weight_multiplier")
    soft_affinity_weight_multiplier: float = option("filter_scheduler.soft_affinity_weight_multiplier")
    soft_anti_affinity_weight_multiplier: float = option("filter_scheduler.soft_anti_affinity_weight_multiplier")
    cross_cell_move_weight_multiplier: float = option("filter_scheduler.cross_cell_move_weight_multiplier")
    image_props_weight_multiplier: float = option("filter_scheduler.image_props_weight_multiplier")
    image_props_weight_setting: tuple[tuple[str, float], ...] = ()
    project_tags_allowed: tuple[str, ...] = option("filter_scheduler.project_tags_allowed")
    pci_weight_multiplier: float = option("filter_scheduler.pci_weight_multiplier")
    pci_in_placement: bool = option("filter_scheduler.pci_in_placement")
    packing_host_numa_cells_allocation_strategy: bool = option("compute.packing_host_numa_cells_allocation_strategy")
    metrics_weight_multiplier: float = option("metrics.weight_multiplier")
    metrics_weight_setting: tuple[tuple[str, float], ...] = ()
    metrics_required: bool = option("metrics.required")
    metrics_weight_of_unavailable: float = option("metrics.weight_of_unavailable")


def from_conf(conf: Any) -> SchedulerSettings:
    """Return the settings in an oslo.config object."""
    image_weights = parse_ratios(
        "[filter_scheduler] image_props_weight_setting", conf.filter_scheduler.image_props_weight_setting
    )
    metric_weights = parse_ratios("[metrics] weight_setting", conf.metrics.weight_setting)
    return read_settings(
        SchedulerSettings, conf, image_props_weight_setting=image_weights, metrics_weight_setting=metric_weights
    )


def parse_ratios(option: str, parts: Sequence[str]) -> tuple[tuple[str, float], ...]:
    """Parse a list of `name=number` items. Invalid items are logged and skipped."""
    pairs: list[tuple[str, float]] = []
    for part in parts:
        name, _, number = part.partition("=")
        try:
            ratio = float(number)
        except ValueError:
            ratio = math.nan
        if math.isfinite(ratio):
            pairs.append((name.strip(), ratio))
        else:
            LOG.error("Ignoring %r in %s: expected name=number", part, option)
    return tuple(pairs)
