"""The options that libraries apply for Kilonova, and those that are harmless to ignore.

An option of Nova is in exactly one class: declared (`applications`), applied by a library, harmless, or unsupported
(`unsupported_options`). In the tables, a line is a list of groups, a colon, and names. Both may contain `*`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache
from typing import Final

LOGIN_GROUPS: Final = (
    "cinder cyborg glance ironic keystone manila neutron placement service_user vendordata_dynamic_auth"
)
"""The groups that may have the credentials of a service user, besides `[keystone_authtoken]`."""

_DATABASES: Final = "api_database database placement_database"

LIBRARIES: Final[Mapping[str, str]] = {
    "castellan": "barbican barbican_service_user key_manager vault: *",
    "keystoneauth": f"""
        {LOGIN_GROUPS} keystone_authtoken: auth_type auth_plugin auth_section auth_url system_scope domain_id
            domain_name project_id project_name project_domain_id project_domain_name tenant_id tenant_name trust_id
            default_domain_id default_domain_name user_id username user_name user_domain_id user_domain_name password
            application_credential_id application_credential_name application_credential_secret""",
    "keystonemiddleware": """
        keystone_authtoken: www_authenticate_uri auth_version interface region_name service_type cafile certfile keyfile
            insecure http_connect_timeout http_request_max_retries enforce_token_bind service_token_roles
            token_cache_time""",
    "oslo.config": "DEFAULT: config_source",
    "oslo.log": """
        DEFAULT: debug default_log_levels log_color log_config_append log_date_format log_dir log_file log_rotate_*
            log_rotation_type logging_* max_logfile_* rate_limit_* syslog_log_facility use_journal use_json use_stderr
            use_syslog""",
    "oslo.messaging": """
        DEFAULT: control_exchange executor_thread_pool_size rpc_ping_enabled
        oslo_concurrency: lock_path
        oslo_messaging_kafka oslo_messaging_metrics oslo_messaging_rabbit oslo_messaging_tracing: *""",
    "oslo.policy": "oslo_policy: *",
    "oslo.privsep": """
        nova_sys_admin privsep_osbrick vif_plug_ovs_privileged: helper_command user group capabilities thread_pool_size
            logger_name log_daemon_traceback""",
}
"""The options that each library reads. Here `*` matches only options that exist, so misspellings are noticed."""

HARMLESS: Final[Mapping[str, str]] = {
    "Kilonova sizes its own processes and threads": """
        DEFAULT: concurrency_backend default_green_pool_size default_thread_pool_size cell_worker_thread_pool_size
            thread_pool_statistic_period sync_power_state_pool_size graceful_shutdown_timeout manager_shutdown_timeout
            daemon periodic_fuzzy_delay run_external_periodic_tasks
        compute: update_resources_max_workers
        conductor scheduler: workers
        image_cache: precache_concurrency""",
    "Kilonova has its own retries, intervals and batch sizes": f"""
        {LOGIN_GROUPS}: connect_retries connect_retry_delay status_code_retries status_code_retry_delay
            retriable_status_codes
        cinder neutron: http_retries
        glance: num_retries
        neutron: extension_sync_interval
        ironic: api_max_retries api_retry_interval
        api: instance_list_cells_batch_strategy instance_list_cells_batch_fixed_size instance_list_per_project_cells
        DEFAULT: live_migration_retry_count
        compute: shutdown_retry_interval resource_provider_association_refresh sharing_providers_max_uuids_per_request
        libvirt: device_detach_attempts device_detach_timeout live_migration_monitor_interval num_aoe_discover_tries
            num_iser_scan_tries num_nvme_discover_tries images_cpu_time_limit images_address_space_limit
        os_brick: wait_mpath_device_attempts wait_mpath_device_interval
        {_DATABASES}: connection_recycle_time max_retries retry_interval db_retry_interval db_inc_retry_interval
            db_max_retry_interval db_max_retries""",
    "Kilonova sets up its own database sessions, and reads from `connection`": f"""
        {_DATABASES}: backend slave_connection asyncio_connection asyncio_slave_connection synchronous_reader
            mysql_sql_mode""",
    "it only controls Nova's diagnostics": f"""
        DEFAULT: backdoor_port backdoor_socket log_options fatal_deprecations instance_format instance_uuid_format
        {LOGIN_GROUPS}: collect_timing split_loggers
        cinder glance guestfs: debug
        {_DATABASES}: connection_debug connection_trace
        api: response_validation
        notifications: default_level
        oslo_reports oslo_versionedobjects: *""",
    "Kilonova uses no rootwrap, and no other privsep helpers": """
        DEFAULT: use_rootwrap_daemon rootwrap_config
        workarounds: disable_rootwrap
        privsep privsep_entrypoint vif_plug_linux_bridge_privileged: *""",
    "Kilonova needs no such file, lock or program": """
        DEFAULT: pybasedir tempdir web mkisofs_cmd timeout_nbd resize_fs_using_block_device
        oslo_concurrency: disable_process_locking
        os_brick: lock_path""",
    "libvirt gives the state of a TPM to the user that qemu.conf names": "libvirt: swtpm_user swtpm_group",
    "only the command line names configuration files": "DEFAULT: config_file config_dir",
    "each process has its own caches, and heartbeats are in the database": """
        cache: *
        keystone_authtoken: cache cache_secret_key cache_security_strategy memcache_* memcached_servers use_oslo_cache
        DEFAULT: servicegroup_driver""",
    "the APIs have a fixed pipeline of middleware, which always checks tokens and the roles of service tokens": """
        wsgi: api_paste_config
        keystone_authtoken: delay_auth_decision include_service_catalog service_token_roles_required
        oslo_middleware: http_basic_auth_user_file
        healthcheck: *""",
    "successive releases of Kilonova exchange the same messages": """
        upgrade_levels: *
        workarounds: disable_compute_service_check_for_ffu""",
    "conductors and schedulers do this work by themselves": """
        DEFAULT: heal_instance_info_cache_interval instance_delete_interval maximum_instance_delete_attempts
            running_deleted_instance_poll_interval scheduler_instance_sync_interval
            stale_share_access_reconcile_interval
        filter_scheduler: track_instance_changes
        workarounds: disable_group_policy_check_upcall""",
    "Kilonova always does what it enables": """
        quota: recheck_quota
        placement_database: sync_on_startup
        workarounds: enable_numa_live_migration ensure_libvirt_rbd_instance_dir_cleanup
            optimize_for_wide_provider_trees""",
    "the metadata service finds the cell of each server": "api: local_metadata_per_cell",
    "guests see the same disks, however the host caches their images": """
        DEFAULT: force_raw_images
        image_cache: remove_unused_resized_minimum_age_seconds
        glance: enable_rbd_download rbd_*""",
    "the libvirt driver does not use the feature that it configures, or refuses requests for it": """
        libvirt: quobyte_* smbfs_* vzstorage_*
        os_brick: lightos_*
        os_vif_linux_bridge: *""",
    "it only refines an unsupported option": """
        DEFAULT: injected_network_template
        api: neutron_default_project_id
        ephemeral_storage_encryption: cipher default_format key_size
        libvirt: images_volume_group sparse_logical_volumes volume_clear volume_clear_size
            cpu_power_management_strategy cpu_power_governor_*
        workarounds: qemu_monitor_announce_self_*
        neutron_physnet_*: *
        oslo_middleware_tracing: insecure otlp_* sampling_rate service_name
        profiler: connection_string hmac_keys trace_* es_* socket_timeout sentinel_service_name filter_error_trace""",
    "it is for a driver that Kilonova does not have": """
        vmware zvm: *
        DEFAULT: console_host
        ironic: conductor_group peer_list shard serial_console_state_timeout vnc_console_state_timeout
        libvirt: uid_maps gid_maps
        workarounds: skip_reserve_in_use_ironic_nodes""",
    "unified limits are read with the options of `[keystone]`": """
        oslo_limit: auth_* *domain_* project_* tenant_* user_id username password system_scope trust_id cafile certfile
            keyfile insecure timeout tls_* collect_timing split_loggers service_* valid_interfaces region_name *version
            endpoint_override endpoint_interface endpoint_service_* connect_* *status_code* application_credential_*""",
    "`--host` sets the address of the console proxy": "DEFAULT: source_is_ipv6",
    "Nova 34 does not read it either": f"""
        DEFAULT: enabled_apis enabled_ssl_apis osapi_compute_listen osapi_compute_listen_port osapi_compute_workers
            metadata_listen metadata_listen_port metadata_workers bindir use_neutron firewall_driver auth_strategy
            glance_protocol watch_log_file lock_path
        {LOGIN_GROUPS}: auth_version
        service_user cinder: region_name valid_interfaces
        keystone_authtoken: auth_uri signing_dir
        ironic: api_endpoint
        placement: os_region_name
        vnc: keymap
        key_manager: insecure
        service_user: auth_strategy
        cells os_region_name: *
        oslo_messaging_rabbit: heartbeat_in_pthread""",
}
"""The options that change nothing that users or their data depend on, by the reason."""


def find_entry(table: Mapping[str, str], key: str) -> str | None:
    """Return the key of the table's entry that lists the option `group.name`, or None."""
    return next((title for title, text in table.items() if _compile(text).fullmatch(key)), None)


@cache
def _compile(text: str) -> re.Pattern[str]:
    lines = (line.replace("*", r"\w*").split(":") for line in re.split(r"\n {8}(?! )", text.strip()))
    return re.compile("|".join(rf"(?:{'|'.join(g.split())})\.(?:{'|'.join(names.split())})" for g, names in lines))
