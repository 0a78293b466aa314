"""Every table and column of Nova 29 to 34 that an import knows. Data in any other blocks the switch."""

from __future__ import annotations

from typing import Final

_ALWAYS: Final = "id created_at updated_at deleted_at deleted"
_QUOTA: Final = "resource hard_limit"

# fmt: off
_API: Final = {
    "aggregates": "uuid name",
    "aggregate_hosts": "aggregate_id host",
    "aggregate_metadata": "aggregate_id key value",
    "build_requests": "instance_uuid project_id instance block_device_mappings tags",
    "cell_mappings": "uuid name transport_url database_connection disabled",
    "flavors": "name memory_mb vcpus root_gb ephemeral_gb flavorid swap rxtx_factor vcpu_weight disabled is_public "
        "description",
    "flavor_extra_specs": "flavor_id key value",
    "flavor_projects": "flavor_id project_id",
    "host_mappings": "cell_id host",
    "instance_groups": "uuid name user_id project_id",
    "instance_group_member": "group_id instance_uuid",
    "instance_group_policy": "group_id policy rules",
    "instance_mappings": "instance_uuid cell_id project_id user_id queued_for_delete",
    "key_pairs": "name user_id fingerprint public_key type",
    "project_user_quotas": f"project_id user_id {_QUOTA}",
    "quota_classes": f"class_name {_QUOTA}",
    "quotas": f"project_id {_QUOTA}",
    "request_specs": "instance_uuid spec",
}
_CELL: Final = {
    "block_device_mapping": "instance_uuid uuid source_type destination_type guest_format device_type disk_bus "
        "boot_index device_name delete_on_termination snapshot_id volume_id volume_size volume_type image_id no_device "
        "connection_info tag attachment_id encrypted encryption_secret_uuid encryption_format encryption_options",
    "compute_nodes": "service_id host uuid vcpus memory_mb local_gb vcpus_used memory_mb_used local_gb_used "
        "hypervisor_type hypervisor_version hypervisor_hostname free_ram_mb free_disk_gb current_workload running_vms "
        "cpu_info disk_available_least host_ip supported_instances metrics pci_stats extra_resources stats "
        "numa_topology ram_allocation_ratio cpu_allocation_ratio disk_allocation_ratio mapped",
    "instance_actions": "action instance_uuid request_id user_id project_id start_time finish_time message",
    "instance_actions_events": "event action_id start_time finish_time result traceback host details",
    "instance_extra": "instance_uuid device_metadata numa_topology pci_requests flavor vcpu_model migration_context "
        "keypairs trusted_certs resources vpmems",
    "instance_faults": "instance_uuid code message details host",
    "instance_id_mappings": "uuid",
    "instance_info_caches": "instance_uuid network_info",
    "instance_metadata": "instance_uuid key value",
    "instance_system_metadata": "instance_uuid key value",
    "instances": "uuid user_id project_id image_ref kernel_id ramdisk_id hostname launch_index key_name key_data "
        "power_state vm_state task_state memory_mb vcpus root_gb ephemeral_gb ephemeral_key_uuid host node compute_id "
        "instance_type_id user_data reservation_id launched_at terminated_at availability_zone display_name "
        "display_description launched_on locked locked_by os_type architecture vm_mode root_device_name "
        "default_ephemeral_device default_swap_device config_drive access_ip_v4 access_ip_v6 auto_disk_config progress "
        "shutdown_terminate disable_terminate cell_name cleaned hidden internal_id",
    "migrations": "uuid instance_uuid source_compute dest_compute source_node dest_node dest_compute_id dest_host "
        "old_instance_type_id new_instance_type_id status migration_type hidden memory_total memory_processed "
        "memory_remaining disk_total disk_processed disk_remaining cross_cell_move user_id project_id",
    "pci_devices": "uuid compute_node_id address vendor_id product_id dev_type dev_id label status request_id "
        "extra_info instance_uuid numa_node parent_addr",
    "s3_images": "uuid",
    "services": "uuid host binary topic report_count disabled disabled_reason last_seen_up forced_down version",
    "share_mapping": "uuid instance_uuid share_id status tag export_location share_proto",
    "tags": "resource_id tag",
    "task_log": "task_name state host period_beginning period_ending message task_items errors",
    "virtual_interfaces": "uuid instance_uuid address network_id tag",
}
API_COLUMNS: Final = {table: frozenset(f"{_ALWAYS} {names}".split()) for table, names in _API.items()}
CELL_COLUMNS: Final = {table: frozenset(f"{_ALWAYS} {names}".split()) for table, names in _CELL.items()}

LEGACY_QUOTAS: Final = ("quotas", "project_user_quotas", "quota_classes")
"""Tables that Nova still reads in a cell database, although it has written only the API database's since Ocata."""

NOT_COPIED: Final = {
    "console_auth_tokens": "console URLs expire within minutes; users request new ones",
    "volume_usage_cache": "the totals of `volume.usage` notifications start again from the guests' counters",
} | dict.fromkeys((
    "agent_builds", "aggregate_hosts", "aggregate_metadata", "aggregates", "allocations", "bw_usage_cache", "cells",
    "certificates", "console_pools", "consoles", "consumers", "dns_domains", "fixed_ips", "floating_ips",
    "instance_group_member", "instance_group_policy", "instance_groups", "instance_type_extra_specs",
    "instance_type_projects", "instance_types", "inventories", "key_pairs", "networks", "placement_aggregates",
    "projects", "provider_fw_rules", "quota_usages", "reservations", "resource_classes", "resource_provider_aggregates",
    "resource_provider_traits", "resource_providers", "security_group_default_rules",
    "security_group_instance_association", "security_group_rules", "security_groups", "snapshot_id_mappings",
    "snapshots", "traits", "users", "volume_id_mappings",
), "Nova no longer uses this table")
"""The reason why a table is not copied, unless the database's own list of columns has it."""
# fmt: on

REVISION_TABLES: Final = ("alembic_version", "migrate_version")
SHADOW_PREFIX: Final = "shadow_"
