"""Configuration that use cases and workflows read, as one object made at start."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from kilonova.conf.load import ConfigError
from kilonova.core import liveness
from kilonova.core.audit_period import AuditPeriod
from kilonova.core.pci.requests import Alias, parse_aliases

QUOTA_RESOURCES = (
    "instances", "cores", "ram", "metadata_items", "injected_files", "injected_file_content_bytes",
    "injected_file_path_length", "key_pairs", "server_groups", "server_group_members",
)  # fmt: skip

_QUOTAS: dict[str, int] = dict(zip(QUOTA_RESOURCES, (10, 20, 51200, 128, 5, 10240, 255, 100, 10, 10), strict=True))


@dataclass(frozen=True, slots=True)
class ComputeSettings:
    """Options under the names that Nova gives them; ram in MiB, times in seconds.

    quotas: default limits by resource, -1 for unlimited. quota_driver: the last part of Nova's name, such as
    UnifiedLimitsDriver. limits_strategy, limits_list: which resources need a limit in the identity service.
    only_compute_service: no other compute service uses the same volume service; set by `wiring`, not by an option.
    """

    quotas: dict[str, int] = field(default_factory=lambda: dict(_QUOTAS))
    quota_driver: str = "DbQuotaDriver"
    limits_strategy: str = "require"
    limits_list: tuple[str, ...] = ("servers",)
    region: str | None = None
    max_limit: int = 1000
    list_records_by_skipping_down_cells: bool = True
    enable_instance_password: bool = True
    password_length: int = 12
    default_schedule_zone: str | None = None
    default_availability_zone: str = "nova"
    internal_service_availability_zone: str = "internal"
    glance_link_prefix: str | None = None
    default_floating_pool: str = "nova"
    max_local_block_devices: int = 3
    non_inheritable_image_properties: tuple[str, ...] = ("cache_in_nova", "bittorrent")
    vif_plugging_timeout: int = 300
    vif_plugging_is_fatal: bool = True
    live_migration_wait_for_vif_plug: bool = True
    arq_binding_timeout: int = 300
    share_apply_policy_timeout: int = 10
    block_device_allocate_retries: int = 60
    block_device_allocate_retries_interval: int = 3
    reimage_timeout_per_gb: int = 20
    network_allocate_retries: int = 0
    instance_name_template: str = "instance-%08x"
    service_down_time: float = 60  # `from_conf` takes it from `core.liveness.down_after`
    cross_az_attach: bool = True
    unique_server_name_scope: str = ""
    max_attempts: int = 3
    decisions_kept: int = 10000
    restrict_zones: bool = False
    pci_aliases: Mapping[str, Alias] = field(default_factory=dict)
    only_compute_service: bool = False
    console_token_ttl: int = 600
    usage_audit_period: AuditPeriod = field(default_factory=AuditPeriod)
    reclaim_instance_interval: int = 0
    archive_after_days: int = 0
    purge_after_days: int = 0
    instance_build_timeout: int = 0
    reboot_timeout: int = 0
    rescue_timeout: int = 0
    shelved_offload_time: int = 0
    shelved_poll_interval: int = 3600
    resize_confirm_window: int = 0
    allow_resize_to_same_host: bool = False
    sync_power_state_interval: int = 600
    running_deleted_instance_action: str = "reap"
    running_deleted_instance_timeout: int = 0
    resume_guests_state_on_host_boot: bool = False
    host: str = ""
    report_only: bool = False
    max_affected_servers: int = 10


def from_conf(conf: Any) -> ComputeSettings:
    """Return the settings of a loaded configuration (`conf.load`). Raises AliasInvalid, ConfigError."""
    return ComputeSettings(
        quotas={name: getattr(conf.quota, name) for name in QUOTA_RESOURCES},
        quota_driver=conf.quota.driver.rpartition(".")[2],
        limits_strategy=conf.quota.unified_limits_resource_strategy,
        limits_list=tuple(conf.quota.unified_limits_resource_list),
        region=conf.keystone.region_name,
        max_limit=conf.api.max_limit,
        list_records_by_skipping_down_cells=conf.api.list_records_by_skipping_down_cells,
        enable_instance_password=conf.api.enable_instance_password,
        password_length=conf.password_length,
        default_schedule_zone=conf.default_schedule_zone,
        default_availability_zone=conf.default_availability_zone,
        internal_service_availability_zone=conf.internal_service_availability_zone,
        glance_link_prefix=conf.api.glance_link_prefix,
        default_floating_pool=conf.neutron.default_floating_pool,
        max_local_block_devices=conf.max_local_block_devices,
        non_inheritable_image_properties=tuple(conf.non_inheritable_image_properties),
        vif_plugging_timeout=conf.vif_plugging_timeout,
        vif_plugging_is_fatal=conf.vif_plugging_is_fatal,
        live_migration_wait_for_vif_plug=conf.compute.live_migration_wait_for_vif_plug,
        arq_binding_timeout=conf.arq_binding_timeout,
        share_apply_policy_timeout=conf.manila.share_apply_policy_timeout,
        block_device_allocate_retries=conf.block_device_allocate_retries,
        block_device_allocate_retries_interval=conf.block_device_allocate_retries_interval,
        reimage_timeout_per_gb=conf.reimage_timeout_per_gb,
        network_allocate_retries=conf.network_allocate_retries,
        instance_name_template=conf.instance_name_template,
        service_down_time=liveness.down_after(conf.report_interval, conf.service_down_time),
        cross_az_attach=conf.cinder.cross_az_attach,
        unique_server_name_scope=conf.osapi_compute_unique_server_name_scope,
        max_attempts=conf.scheduler.max_attempts,
        decisions_kept=conf.scheduler.decisions_kept,
        restrict_zones=conf.restrict_zones,
        pci_aliases=parse_aliases(conf.pci.alias),
        console_token_ttl=conf.consoleauth.token_ttl,
        usage_audit_period=_audit_period(conf),
        reclaim_instance_interval=conf.reclaim_instance_interval,
        archive_after_days=conf.archive.after_days,
        purge_after_days=conf.archive.purge_after_days,
        instance_build_timeout=conf.instance_build_timeout,
        reboot_timeout=conf.reboot_timeout,
        rescue_timeout=conf.rescue_timeout,
        shelved_offload_time=conf.shelved_offload_time,
        shelved_poll_interval=conf.shelved_poll_interval,
        resize_confirm_window=conf.resize_confirm_window,
        allow_resize_to_same_host=conf.allow_resize_to_same_host,
        sync_power_state_interval=conf.sync_power_state_interval,
        running_deleted_instance_action=conf.running_deleted_instance_action,
        running_deleted_instance_timeout=conf.running_deleted_instance_timeout,
        resume_guests_state_on_host_boot=conf.resume_guests_state_on_host_boot,
        host=conf.host,
        report_only=conf.reconcilers.report_only,
        max_affected_servers=conf.reconcilers.max_affected_servers,
    )


def _audit_period(conf: Any) -> AuditPeriod:
    try:
        return AuditPeriod.parse(conf.instance_usage_audit_period)
    except ValueError as error:
        raise ConfigError(f"[DEFAULT] instance_usage_audit_period cannot be used: {error}.") from None
