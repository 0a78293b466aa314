"""The options of the libvirt driver, copied from the configuration at start."""

from __future__ import annotations

from typing import Any

from kilonova.conf.groups.libvirt_disks import IMAGES_TYPE
from kilonova.conf.load import ConfigError
from kilonova.conf.settings import option, read_settings
from kilonova.core.data_classes import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class LibvirtSettings:
    """The options that the libvirt driver reads."""

    instances_path: str = option("DEFAULT.instances_path", default="")
    my_ip: str | None = option("DEFAULT.my_ip")
    virt_type: str = option("libvirt.virt_type")
    connection_uri: str = option("libvirt.connection_uri")
    shutdown_timeout: int = option("DEFAULT.shutdown_timeout")

    report_only: bool = option("reconcilers.report_only")
    image_cache_interval: int = option("image_cache.manager_interval")
    remove_unused_base_images: bool = option("image_cache.remove_unused_base_images")
    remove_unused_original_minimum_age_seconds: int = option("image_cache.remove_unused_original_minimum_age_seconds")
    default_ephemeral_format: str | None = option("DEFAULT.default_ephemeral_format")
    volume_use_multipath: bool = option("libvirt.volume_use_multipath")
    volume_enforce_multipath: bool = option("libvirt.volume_enforce_multipath")
    my_block_storage_ip: str | None = option("DEFAULT.my_block_storage_ip", default=None)
    iscsi_iface: str | None = option("libvirt.iscsi_iface")
    use_default_aio_mode_for_volumes: bool = option("libvirt.use_default_aio_mode_for_volumes")
    num_volume_scan_tries: int = option("libvirt.num_volume_scan_tries")
    rbd_user: str | None = option("libvirt.rbd_user")
    rbd_secret_uuid: str | None = option("libvirt.rbd_secret_uuid")
    nfs_mount_point_base: str = option("libvirt.nfs_mount_point_base", default="")
    nfs_mount_options: str | None = option("libvirt.nfs_mount_options")
    ceph_mount_options: tuple[str, ...] = option("libvirt.ceph_mount_options", default=())

    cpu_mode: str | None = option("libvirt.cpu_mode")
    cpu_models: tuple[str, ...] = option("libvirt.cpu_models")
    cpu_model_extra_flags: tuple[str, ...] = option("libvirt.cpu_model_extra_flags")
    skip_cpu_compare_at_startup: bool = option("workarounds.skip_cpu_compare_at_startup")
    skip_cpu_compare_on_dest: bool = option("workarounds.skip_cpu_compare_on_dest")
    vcpu_pin_set: str | None = option("DEFAULT.vcpu_pin_set")
    cpu_shared_set: str | None = option("compute.cpu_shared_set")
    hw_machine_type: tuple[str, ...] = option("libvirt.hw_machine_type", default=())
    num_pcie_ports: int = option("libvirt.num_pcie_ports")
    disk_cachemodes: tuple[str, ...] = option("libvirt.disk_cachemodes")
    hw_disk_discard: str | None = option("libvirt.hw_disk_discard")
    rx_queue_size: int | None = option("libvirt.rx_queue_size")
    tx_queue_size: int | None = option("libvirt.tx_queue_size")
    ovs_bridge: str = option("neutron.ovs_bridge")
    max_queues: int | None = option("libvirt.max_queues")
    rng_dev_path: str = option("libvirt.rng_dev_path")
    mem_stats_period_seconds: int = option("libvirt.mem_stats_period_seconds")
    realtime_scheduler_priority: int = option("libvirt.realtime_scheduler_priority")
    tb_cache_size: int = option("libvirt.tb_cache_size", default=64)
    swtpm_enabled: bool = option("libvirt.swtpm_enabled")
    supported_tpm_secret_security: tuple[str, ...] = option("libvirt.supported_tpm_secret_security")

    images_type: str = option("libvirt.images_type")
    use_cow_images: bool = option("DEFAULT.use_cow_images")
    images_rbd_pool: str = option("libvirt.images_rbd_pool")
    images_rbd_ceph_conf: str = option("libvirt.images_rbd_ceph_conf")
    glance_store: str = option("libvirt.images_rbd_glance_store_name")
    glance_copy_interval: int = option("libvirt.images_rbd_glance_copy_poll_interval")
    glance_copy_timeout: int = option("libvirt.images_rbd_glance_copy_timeout")
    never_download_image_if_on_rbd: bool = option("workarounds.never_download_image_if_on_rbd")
    rbd_connect_timeout: int = option("libvirt.rbd_connect_timeout")
    rbd_destroy_retries: int = option("libvirt.rbd_destroy_volume_retries")
    rbd_destroy_interval: int = option("libvirt.rbd_destroy_volume_retry_interval")

    snapshot_image_format: str | None = option("libvirt.snapshot_image_format")
    snapshot_compression: bool = option("libvirt.snapshot_compression")
    remote_filesystem_transport: str = option("libvirt.remote_filesystem_transport")
    migration_inbound_addr: str | None = option("libvirt.migration_inbound_addr", default=None)
    live_migration_inbound_addr: str | None = option("libvirt.live_migration_inbound_addr")
    live_migration_scheme: str | None = option("libvirt.live_migration_scheme")
    live_migration_uri: str | None = option("libvirt.live_migration_uri")
    live_migration_with_native_tls: bool = option("libvirt.live_migration_with_native_tls")
    live_migration_bandwidth: int = option("libvirt.live_migration_bandwidth")
    live_migration_parallel_connections: int = option("libvirt.live_migration_parallel_connections")
    live_migration_downtime: int = option("libvirt.live_migration_downtime")
    live_migration_downtime_steps: int = option("libvirt.live_migration_downtime_steps")
    live_migration_downtime_delay: int = option("libvirt.live_migration_downtime_delay")
    live_migration_permit_auto_converge: bool = option("libvirt.live_migration_permit_auto_converge")
    live_migration_permit_post_copy: bool = option("libvirt.live_migration_permit_post_copy")

    vnc_enabled: bool = option("vnc.enabled")
    vnc_listen: str = option("vnc.server_listen")
    vnc_address: str = option("vnc.server_proxyclient_address")
    spice_enabled: bool = option("spice.enabled")
    spice_listen: str = option("spice.server_listen")
    spice_address: str = option("spice.server_proxyclient_address")
    serial_enabled: bool = option("serial_console.enabled")
    serial_address: str = option("serial_console.proxyclient_address")
    serial_port_range: str = option("serial_console.port_range")

    def __post_init__(self) -> None:
        if self.virt_type not in ("kvm", "qemu"):
            raise ConfigError(f"[libvirt] virt_type = {self.virt_type} is not supported: choose kvm or qemu.")
        if self.images_type in ("lvm", "ploop"):
            raise ConfigError(f"[libvirt] images_type = {self.images_type} is not supported: choose qcow2, raw or rbd.")
        if self.uses_ceph and bool(self.rbd_user) != bool(self.rbd_secret_uuid):
            raise ConfigError("[libvirt] images_type = rbd needs both rbd_user and rbd_secret_uuid, or neither.")
        if self.emulated and not self.tb_cache_size:
            raise ConfigError("[libvirt] tb_cache_size must not be 0, because it counts towards the memory of guests.")
        if (self.cpu_mode == "custom") != bool(self.cpu_models):
            raise ConfigError("[libvirt] cpu_mode = custom and cpu_models must be set together.")
        if self.emulated and self.cpu_mode == "host-passthrough":
            raise ConfigError("[libvirt] cpu_mode = host-passthrough needs virt_type = kvm.")

    @classmethod
    def from_conf(cls, conf: Any) -> LibvirtSettings:
        """Read the settings from the configuration. Raises ConfigError if options contradict each other."""
        return read_settings(cls, conf, **({"images_type": "default"} if IMAGES_TYPE in conf.ignored_options else {}))

    @property
    def emulated(self) -> bool:
        """Whether QEMU emulates the CPUs of guests."""
        return self.virt_type == "qemu"

    @property
    def uses_ceph(self) -> bool:
        """Whether the local disks of new guests are in Ceph."""
        return self.images_type == "rbd"

    def get_peer_uri(self, address: str) -> str:
        """Return the libvirt URI that other hosts use to reach this host at `address`."""
        template = self.live_migration_uri or f"qemu+{self.live_migration_scheme or 'tcp'}://%s/system"
        return template.replace("%s", format_uri_host(address))


def format_uri_host(address: str) -> str:
    """Format an address for use in a URI, with brackets around an IPv6 address."""
    return f"[{address}]" if ":" in address else address


def lookup(pairs: tuple[str, ...], key: str) -> str | None:
    """Return the value of a key in an option that is a list of key=value."""
    return dict(pair.split("=", 1) for pair in pairs).get(key)
