"""ComputeSettings: the configuration that API operations and workflows read, loaded once at startup."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from typing import Any

from kilonova.conf.load import ConfigError
from kilonova.conf.settings import get_default, option, read_settings
from kilonova.core import liveness
from kilonova.core.audit_period import AuditPeriod
from kilonova.core.data_classes import dataclass
from kilonova.core.pci.requests import Alias, parse_aliases

QUOTA_RESOURCES = (
    "instances", "cores", "ram", "metadata_items", "injected_files", "injected_file_content_bytes",
    "injected_file_path_length", "key_pairs", "server_groups", "server_group_members",
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class ComputeSettings:
    """Configuration options under their Nova names; ram is in MiB, times are in seconds.

    quotas: default limits by resource, -1 for unlimited.
    quota_driver: the class name of Nova's driver, such as UnifiedLimitsDriver.
    limits_strategy, limits_list: which resources need a limit in Keystone.
    only_compute_service: no other compute service uses the same Cinder; set by `wiring`, not by an option.
    """

    quotas: dict[str, int] = field(
        default_factory=lambda: {name: get_default(f"quota.{name}") for name in QUOTA_RESOURCES}
    )
    quota_driver: str = get_default("quota.driver").rpartition(".")[2]
    limits_strategy: str = option("quota.unified_limits_resource_strategy")
    limits_list: tuple[str, ...] = option("quota.unified_limits_resource_list")
    region: str | None = option("keystone.region_name")
    verify_glance_signatures: bool = option("glance.verify_glance_signatures")
    enable_certificate_validation: bool = option("glance.enable_certificate_validation")
    default_trusted_certificate_ids: tuple[str, ...] = option("glance.default_trusted_certificate_ids")
    max_limit: int = option("api.max_limit")
    list_records_by_skipping_down_cells: bool = option("api.list_records_by_skipping_down_cells")
    enable_instance_password: bool = option("api.enable_instance_password")
    password_length: int = option("DEFAULT.password_length")
    default_schedule_zone: str | None = option("DEFAULT.default_schedule_zone")
    default_availability_zone: str = option("DEFAULT.default_availability_zone")
    internal_service_availability_zone: str = option("DEFAULT.internal_service_availability_zone")
    glance_link_prefix: str | None = option("api.glance_link_prefix")
    default_floating_pool: str = option("neutron.default_floating_pool")
    max_local_block_devices: int = option("DEFAULT.max_local_block_devices")
    max_disk_devices_to_attach: int = option("compute.max_disk_devices_to_attach")
    non_inheritable_image_properties: tuple[str, ...] = option("DEFAULT.non_inheritable_image_properties")
    vif_plugging_timeout: int = option("DEFAULT.vif_plugging_timeout")
    rpc_response_timeout: int = option("DEFAULT.rpc_response_timeout")
    long_rpc_timeout: int = option("DEFAULT.long_rpc_timeout")
    vif_plugging_is_fatal: bool = option("DEFAULT.vif_plugging_is_fatal")
    live_migration_wait_for_vif_plug: bool = option("compute.live_migration_wait_for_vif_plug")
    arq_binding_timeout: int = option("DEFAULT.arq_binding_timeout")
    share_apply_policy_timeout: int = option("manila.share_apply_policy_timeout")
    block_device_allocate_retries: int = option("DEFAULT.block_device_allocate_retries")
    block_device_allocate_retries_interval: int = option("DEFAULT.block_device_allocate_retries_interval")
    reimage_timeout_per_gb: int = option("DEFAULT.reimage_timeout_per_gb")
    network_allocate_retries: int = option("DEFAULT.network_allocate_retries")
    instance_name_template: str = option("DEFAULT.instance_name_template")
    service_down_time: float = get_default(
        "DEFAULT.service_down_time"
    )  # `from_conf` takes it from `core.liveness.get_down_time`
    cross_az_attach: bool = option("cinder.cross_az_attach")
    unique_server_name_scope: str = option("DEFAULT.osapi_compute_unique_server_name_scope")
    max_attempts: int = option("scheduler.max_attempts")
    decisions_kept: int = option("scheduler.decisions_kept")
    restrict_zones: bool = option("DEFAULT.restrict_zones")
    pci_aliases: Mapping[str, Alias] = field(default_factory=dict)
    only_compute_service: bool = False
    console_token_ttl: int = option("consoleauth.token_ttl")
    usage_audit_period: AuditPeriod = field(default_factory=AuditPeriod)
    reclaim_instance_interval: int = option("DEFAULT.reclaim_instance_interval")
    archive_after_days: int = option("archive.after_days")
    purge_after_days: int = option("archive.purge_after_days")
    instance_build_timeout: int = option("DEFAULT.instance_build_timeout")
    reboot_timeout: int = option("DEFAULT.reboot_timeout")
    rescue_timeout: int = option("DEFAULT.rescue_timeout")
    shelved_offload_time: int = option("DEFAULT.shelved_offload_time")
    shelved_poll_interval: int = option("DEFAULT.shelved_poll_interval")
    resize_confirm_window: int = option("DEFAULT.resize_confirm_window")
    allow_resize_to_same_host: bool = option("DEFAULT.allow_resize_to_same_host")
    sync_power_state_interval: int = option("DEFAULT.sync_power_state_interval")
    running_deleted_instance_action: str = option("DEFAULT.running_deleted_instance_action")
    running_deleted_instance_timeout: int = option("DEFAULT.running_deleted_instance_timeout")
    resume_guests_state_on_host_boot: bool = option("DEFAULT.resume_guests_state_on_host_boot")
    host: str = option("DEFAULT.host", default="")
    default_recovery: str = option("ha.default_recovery")
    recovery_retry_interval: float = option("ha.retry_interval")
    max_evacuations_per_host: int = option("ha.max_evacuations_per_host")
    max_evacuations: int = option("ha.max_evacuations")
    report_only: bool = option("reconcilers.report_only")
    max_affected_servers: int = option("reconcilers.max_affected_servers")
    rebalance_goal: str = option("rebalance.goal")
    rebalance_interval: int = option("rebalance.interval")
    rebalance_aggregate: str | None = option("rebalance.aggregate")
    rebalance_zone: str | None = option("rebalance.availability_zone")
    rebalance_max_moves: int = option("rebalance.max_moves")
    rebalance_parallel: int = option("rebalance.parallel")
    rebalance_spread_threshold: int = option("rebalance.spread_threshold")
    max_concurrent_moves: int = option("move_batches.max_concurrent")
    max_concurrent_moves_per_host: int = option("move_batches.max_concurrent_per_host")


def from_conf(conf: Any) -> ComputeSettings:
    """Return the settings of a loaded configuration (`conf.load`). Raises AliasInvalid, ConfigError."""
    return read_settings(
        ComputeSettings,
        conf,
        quotas={name: getattr(conf.quota, name) for name in QUOTA_RESOURCES},
        quota_driver=conf.quota.driver.rpartition(".")[2],
        service_down_time=liveness.get_down_time(conf.report_interval, conf.service_down_time),
        pci_aliases=parse_aliases(conf.pci.alias, in_placement=conf.filter_scheduler.pci_in_placement),
        usage_audit_period=_audit_period(conf),
    )


def _audit_period(conf: Any) -> AuditPeriod:
    try:
        return AuditPeriod.parse(conf.instance_usage_audit_period)
    except ValueError as error:
        raise ConfigError(f"[DEFAULT] instance_usage_audit_period cannot be used: {error}.") from None
