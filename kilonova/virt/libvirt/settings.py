"""The options of the libvirt driver, copied from the configuration at start."""

from __future__ import annotations

from dataclasses import dataclass, fields
from typing import Any, Final

from kilonova.conf.load import ConfigError

_OF_OTHER_GROUPS: Final = {
    "vnc_enabled": ("vnc", "enabled"),
    "vnc_listen": ("vnc", "server_listen"),
    "vnc_address": ("vnc", "server_proxyclient_address"),
    "spice_enabled": ("spice", "enabled"),
    "spice_listen": ("spice", "server_listen"),
    "spice_address": ("spice", "server_proxyclient_address"),
    "serial_enabled": ("serial_console", "enabled"),
    "serial_address": ("serial_console", "proxyclient_address"),
    "serial_port_range": ("serial_console", "port_range"),
    "image_cache_interval": ("image_cache", "manager_interval"),
    "remove_unused_base_images": ("image_cache", "remove_unused_base_images"),
    "remove_unused_original_minimum_age_seconds": ("image_cache", "remove_unused_original_minimum_age_seconds"),
    "report_only": ("reconcilers", "report_only"),
    "cpu_shared_set": ("compute", "cpu_shared_set"),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class LibvirtSettings:
    """A field has the name of its option in `[libvirt]` or `[DEFAULT]`, or is listed in `_OF_OTHER_GROUPS`."""

    instances_path: str = ""
    my_ip: str | None = None
    virt_type: str = "kvm"
    connection_uri: str = ""

    report_only: bool = False
    image_cache_interval: int = 2400
    remove_unused_base_images: bool = True
    remove_unused_original_minimum_age_seconds: int = 86400
    default_ephemeral_format: str | None = None
    volume_use_multipath: bool = False
    num_volume_scan_tries: int = 5
    rbd_user: str | None = None
    rbd_secret_uuid: str | None = None
    nfs_mount_point_base: str = ""
    nfs_mount_options: str | None = None
    ceph_mount_options: tuple[str, ...] = ()

    cpu_mode: str | None = None
    cpu_models: tuple[str, ...] = ()
    cpu_model_extra_flags: tuple[str, ...] = ()
    cpu_shared_set: str | None = None
    hw_machine_type: tuple[str, ...] = ()
    num_pcie_ports: int = 0
    disk_cachemodes: tuple[str, ...] = ()
    hw_disk_discard: str | None = None
    rx_queue_size: int | None = None
    max_queues: int | None = None
    rng_dev_path: str = "/dev/urandom"
    mem_stats_period_seconds: int = 10
    realtime_scheduler_priority: int = 1
    tb_cache_size: int = 64
    swtpm_enabled: bool = False

    snapshot_image_format: str | None = None
    snapshot_compression: bool = False
    remote_filesystem_transport: str = "ssh"
    migration_inbound_addr: str | None = None
    live_migration_inbound_addr: str | None = None
    live_migration_scheme: str | None = None
    live_migration_uri: str | None = None
    live_migration_with_native_tls: bool = False
    live_migration_bandwidth: int = 0
    live_migration_downtime: int = 500
    live_migration_downtime_steps: int = 10
    live_migration_downtime_delay: int = 75
    live_migration_permit_auto_converge: bool = False
    live_migration_permit_post_copy: bool = False

    vnc_enabled: bool = True
    vnc_listen: str = "127.0.0.1"
    vnc_address: str = "127.0.0.1"
    spice_enabled: bool = False
    spice_listen: str = "127.0.0.1"
    spice_address: str = "127.0.0.1"
    serial_enabled: bool = False
    serial_address: str = "127.0.0.1"
    serial_port_range: str = "10000:20000"

    def __post_init__(self) -> None:
        if self.virt_type not in ("kvm", "qemu"):
            raise ConfigError(f"[libvirt] virt_type = {self.virt_type} is not supported: choose kvm or qemu.")
        if self.emulated and not self.tb_cache_size:
            raise ConfigError("[libvirt] tb_cache_size must not be 0, because it counts towards the memory of guests.")
        if (self.cpu_mode == "custom") != bool(self.cpu_models):
            raise ConfigError("[libvirt] cpu_mode = custom and cpu_models must be set together.")
        if self.emulated and self.cpu_mode == "host-passthrough":
            raise ConfigError("[libvirt] cpu_mode = host-passthrough needs virt_type = kvm.")

    @classmethod
    def from_conf(cls, conf: Any) -> LibvirtSettings:
        """Raises ConfigError for options that contradict each other."""
        options = {field.name: _option(conf, field.name) for field in fields(cls)}
        return cls(**{name: value for name, value in options.items() if value is not None})

    @property
    def emulated(self) -> bool:
        """Whether QEMU emulates the CPUs of guests."""
        return self.virt_type == "qemu"

    def peer_uri(self, address: str) -> str:
        """Return the URI by which other hosts reach the libvirt of this one, which has this address."""
        template = self.live_migration_uri or f"qemu+{self.live_migration_scheme or 'tcp'}://%s/system"
        return template.replace("%s", bracketed(address))


def bracketed(address: str) -> str:
    """Return an address as URIs have it."""
    return f"[{address}]" if ":" in address else address


def lookup(pairs: tuple[str, ...], key: str) -> str | None:
    """Return the value of a key in an option that is a list of key=value."""
    return dict(pair.split("=", 1) for pair in pairs).get(key)


def _option(conf: Any, field: str) -> Any:
    group, name = _OF_OTHER_GROUPS.get(field) or ("libvirt" if field in conf.libvirt else None, field)
    value = getattr(conf[group] if group else conf, name)
    return tuple(value) if isinstance(value, list) else value
