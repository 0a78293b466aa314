"""The options of Nova that Kilonova does not support, with the values that are nevertheless fine.

Another value stops the processes that it concerns if it decides where data lives, what is protected or what guests
get. Otherwise it causes a warning.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from kilonova.conf.groups.service_clients import find_endpoint_override
from kilonova.conf.nova_options import FACTS
from kilonova.conf.option_classes import LOGIN_GROUPS
from kilonova.core.data_classes import dataclass

PROCESSES: Final = ("api", "conductor", "scheduler", "agent", "metadata", "consoleproxy", "placement", "embedded")
"""The services, by the names of their commands."""

LIBVIRT: Final = "agent with libvirt"
HYPERVISOR: Final = "agent with a real hypervisor"
"""Kinds of agents. Simulated hosts accept what Nova's fake driver accepts."""

_CONTROL: Final = ("api", "conductor", "scheduler", "metadata", "consoleproxy")
_API, _PROXY, _LIBVIRT = ("api",), ("consoleproxy",), (LIBVIRT,)


@dataclass(frozen=True)
class Unsupported:
    """An unsupported option, or unsupported values of a declared one.

    instead: what Kilonova does, as a clause.
    accepts: whether Nova, given this value and this configuration, does what Kilonova does. Nova's default and an empty
        value are accepted if there is no such function.
    accepted: says in the reference what `accepts` accepts.
    """

    key: str
    processes: tuple[str, ...]
    instead: str
    accepts: Callable[[Any, Any], bool] | None = None
    accepted: str = ""

    def is_accepted(self, value: Any, conf: Any) -> bool:
        if self.accepts is not None:
            return bool(self.accepts(value, conf))
        return value in (FACTS[self.key].get("default"), None, "", [], [""])


def _one_of(*values: Any) -> tuple[Callable[[Any, Any], bool], str]:
    return (lambda value, _conf: value in (*values, None, "")), ", ".join(f"`{value}`" for value in values)


def _has_no_unified_limits(conf: Any) -> bool:
    return bool(conf.quota.driver != "nova.quota.UnifiedLimitsDriver")


def _list_client_rows() -> list[Unsupported]:
    rows = []
    for group in LOGIN_GROUPS.split():
        users: tuple[str, ...] = (*_CONTROL, "agent") if group in ("glance", "placement", "service_user") else _CONTROL
        users = ("conductor", "metadata") if group == "vendordata_dynamic_auth" else users
        rows += [
            Unsupported(f"{group}.tls_min_version", users, "clients accept TLS 1.2 and later", *_one_of("1.2")),
            Unsupported(f"{group}.tls_ciphers", users, "clients offer Python's default ciphers"),
        ]
    return rows


_DATABASE_USERS: Final = {"api_database": _CONTROL, "database": _CONTROL, "placement_database": ("placement",)}
_NO_INJECTION: Final = "hosts never write into the file systems of guests"

STOPPING: Final = (
    # Where data lives
    Unsupported(
        "libvirt.images_type", _LIBVIRT, "local disks are files or RBD images",
        *_one_of("default", "qcow2", "raw", "flat", "rbd"),
    ),
    Unsupported("libvirt.file_backed_memory", _LIBVIRT, "the memory of guests is in the host's RAM"),
    *(
        Unsupported(f"{group}.connection_parameters", users, "parameters are read only from the database's URL")
        for group, users in _DATABASE_USERS.items()
    ),
    # What is protected
    Unsupported("ephemeral_storage_encryption.enabled", _LIBVIRT, "local disks are not encrypted"),
    Unsupported(
        "compute.vmdk_allowed_types", _LIBVIRT, "hosts accept the VMDK types streamOptimized and monolithicSparse",
        lambda value, _conf: {"streamOptimized", "monolithicSparse"} <= set(value), "a list with both types",
    ),
    Unsupported(
        "libvirt.live_migration_tunnelled", _LIBVIRT,
        "only live_migration_with_native_tls encrypts the memory of a migrating guest",
        lambda value, conf: not value or conf.libvirt.live_migration_with_native_tls,
        "`false`; any with `live_migration_with_native_tls`",
    ),
    Unsupported("spice.require_secure", _LIBVIRT, "SPICE traffic to the console proxy is not encrypted"),
    Unsupported("DEFAULT.record", _PROXY, "console sessions are not recorded"),
    *_list_client_rows(),
    # What guests get
    Unsupported(
        "DEFAULT.compute_driver", ("agent",), "Kilonova has no driver for Ironic, VMware or z/VM",
        lambda value, _conf: value not in ("ironic.IronicDriver", "vmwareapi.VMwareVCDriver", "zvm.ZVMDriver"),
        "other drivers",
    ),
    Unsupported("libvirt.virt_type", _LIBVIRT, "guests run in QEMU", *_one_of("kvm", "qemu")),
    Unsupported("DEFAULT.config_drive_format", _LIBVIRT, "config drives are ISO 9660 images"),
    Unsupported(
        "DEFAULT.flat_injected", (HYPERVISOR, "metadata"), "guests get network_data.json, but no interfaces file"
    ),
    Unsupported("libvirt.inject_partition", _LIBVIRT, _NO_INJECTION),
    *(
        Unsupported(
            f"libvirt.{name}", _LIBVIRT, _NO_INJECTION,
            lambda value, conf: not value or conf.libvirt.inject_partition in (-2, None),
            "`false`; any with `inject_partition = -2`",
        )
        for name in ("inject_key", "inject_password")
    ),
    Unsupported("DEFAULT.virt_mkfs", _LIBVIRT, "default_ephemeral_format selects the file system of ephemeral disks"),
    *(
        Unsupported(f"libvirt.rescue_{name}_id", _LIBVIRT, "a rescue uses the image of the request or of the server")
        for name in ("image", "kernel", "ramdisk")
    ),
    Unsupported("libvirt.sysinfo_serial", _LIBVIRT, "the serial number of a guest is its server's UUID"),
    Unsupported("libvirt.use_virtio_for_bridges", _LIBVIRT, "interfaces are virtio unless hw_vif_model is set"),
    *(
        Unsupported(key, _LIBVIRT, "guests are placed without regard to the NUMA nodes of their networks")
        for key in ("neutron.physnets", "neutron_tunnel.numa_nodes")
    ),
    Unsupported("libvirt.pmem_namespaces", _LIBVIRT, "hosts offer no persistent memory"),
    Unsupported("libvirt.num_intel_tdx_guests", _LIBVIRT, "hosts do not offer Intel TDX", *_one_of(0)),
    Unsupported(
        "workarounds.unified_limits_count_pcpu_as_vcpu", _API, "dedicated CPUs count against class:PCPU",
        lambda value, conf: not value or _has_no_unified_limits(conf), "`false`; any without unified limits",
    ),
)  # fmt: skip

WARNING: Final = (
    Unsupported("DEFAULT.preallocate_images", _LIBVIRT, "disk files grow as guests write"),
    Unsupported("image_cache.subdirectory_name", _LIBVIRT, "the image cache is in _base"),
    Unsupported(
        "libvirt.snapshots_directory", _LIBVIRT, "snapshots are prepared in instances_path",
        lambda value, conf: value.startswith(conf.instances_path), "a directory in `instances_path`",
    ),
    Unsupported(
        "libvirt.ceph_mount_point_base", _LIBVIRT, "shares are mounted in nfs_mount_point_base",
        lambda value, conf: value in (conf.libvirt.nfs_mount_point_base, f"{conf.state_path}/mnt"),
        "the default; the value of `nfs_mount_point_base`",
    ),
    Unsupported("libvirt.disk_prefix", _LIBVIRT, "the name of a disk follows from its bus"),
    Unsupported("libvirt.iser_use_multipath", _LIBVIRT, "volume_use_multipath applies to all volumes"),
    Unsupported("libvirt.cpu_power_management", _LIBVIRT, "unused dedicated CPUs stay online"),
    Unsupported("libvirt.enabled_perf_events", _LIBVIRT, "guests have no perf events"),
    Unsupported("libvirt.wait_soft_reboot_seconds", _LIBVIRT, "a soft reboot has its own timeout"),
    Unsupported("DEFAULT.pointer_model", _LIBVIRT, "KVM guests get a USB tablet unless their image says otherwise"),
    Unsupported("compute.max_concurrent_disk_ops", _LIBVIRT, "only builds and snapshots are limited in number"),
    Unsupported(
        "spice.agent_enabled", _LIBVIRT, "guests have no channel for the SPICE agent",
        lambda value, conf: not (value and conf.spice.enabled), "`false`; any without SPICE",
    ),
    *(
        Unsupported(f"spice.{name}", _LIBVIRT, "SPICE has QEMU's defaults")
        for name in (
            "image_compression", "jpeg_compression", "zlib_compression", "playback_compression", "streaming_mode"
        )
    ),
    *(
        Unsupported(f"workarounds.{name}", _LIBVIRT, "the libvirt driver has no such workaround")
        for name in (
            "disable_deep_image_inspection", "disable_libvirt_livesnapshot", "enable_qemu_monitor_announce_self",
            "handle_virt_lifecycle_events", "libvirt_disable_apic", "reserve_disk_resource_for_image_cache",
            "skip_hypervisor_version_check_on_lm", "wait_for_vif_plugged_event_during_hard_reboot",
        )
    ),
    Unsupported(
        "compute.consecutive_build_service_disable_threshold", ("agent",),
        "failed builds always count, unless [filter_scheduler] build_failure_weight_multiplier is 0",
        lambda value, _conf: value != 0, "any but `0`",
    ),
    Unsupported(
        "DEFAULT.cert", _PROXY, "the console proxy serves HTTPS only with ssl_only",
        lambda _value, conf: conf.ssl_only or conf.http.cert_file, "any with `ssl_only` or `[http] cert_file`",
    ),
    *(
        Unsupported(
            f"{proxy}_{name}", _PROXY, f"--{name} sets the {name} on which the console proxy listens",
            lambda _value, _conf: False, "none",
        )
        for proxy in ("vnc.novncproxy", "spice.html5proxy", "serial_console.serialproxy")
        for name in ("host", "port")
    ),
    Unsupported(
        "glance.api_servers", ("api", "conductor", "agent"), "Glance has one URL, and endpoint_override has precedence",
        lambda value, conf: set(value or ()) <= {find_endpoint_override(conf, "glance")[1]},
        "one URL, unless `endpoint_override` has another",
    ),
    Unsupported("wsgi.secure_proxy_ssl_header", _API, "[oslo_middleware] enable_proxy_headers_parsing does this"),
    Unsupported("api.use_neutron_default_nets", _API, "os-tenant-networks lists no default networks"),
    Unsupported("api.config_drive_skip_versions", ("conductor",), "the versions on a config drive are fixed"),
    Unsupported("DEFAULT.default_access_ip_network_name", ("conductor", "agent"), "only users set access addresses"),
    Unsupported("DEFAULT.migrate_max_retries", ("conductor",), "[scheduler] max_attempts limits the hosts tried"),
    Unsupported("quota.count_usage_from_placement", _API, "the usage of quotas is counted from the servers"),
    *(
        Unsupported(
            f"oslo_limit.{name}", _API, "the limits of the compute service in [keystone] region_name apply",
            lambda value, conf: value in (conf.keystone.region_name, "") or _has_no_unified_limits(conf),
            "any without unified limits",
        )
        for name in ("endpoint_id", "endpoint_region_name")
    ),
    Unsupported("DEFAULT.publish_errors", PROCESSES, "errors are logged, but not sent as notifications"),
    *(
        Unsupported(f"{group}.enabled", PROCESSES, "[tracing] enabled and the OTEL_* variables configure tracing")
        for group in ("profiler", "oslo_middleware_tracing")
    ),
    *(
        Unsupported(f"{group}.mysql_wsrep_sync_wait", users, "the database server's wsrep_sync_wait applies")
        for group, users in _DATABASE_USERS.items()
    ),
)  # fmt: skip

KEYS: Final = frozenset(row.key for row in (*STOPPING, *WARNING))
