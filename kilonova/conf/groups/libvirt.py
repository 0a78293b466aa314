"""`[libvirt]`, and the options of `[DEFAULT]` that only the libvirt driver reads."""

from __future__ import annotations

from oslo_config import cfg, types

DEFAULT = (
    cfg.StrOpt(
        "instances_path",
        default="$state_path/instances",
        help="Directory for the disks of guests and the image cache. Hosts may share it.",
    ),
    cfg.StrOpt(
        "default_ephemeral_format",
        help="File system of ephemeral disks if the request names none. Unset means ext4, and ntfs for Windows.",
    ),
)

IMAGE_CACHE = (
    cfg.IntOpt(
        "manager_interval",
        default=2400,
        min=-1,
        help="Seconds between scans of the image cache for unused images; -1 means never.",
    ),
    cfg.BoolOpt(
        "remove_unused_base_images", default=True, help="Whether hosts delete cached images that no guest uses."
    ),
    cfg.IntOpt(
        "remove_unused_original_minimum_age_seconds",
        default=86400,
        help="Seconds for which a host keeps an unused cached image; at least 600.",
    ),
)

WORKAROUNDS = (
    cfg.BoolOpt(
        "skip_cpu_compare_at_startup",
        default=False,
        help="Start the agent without comparing [libvirt] cpu_models and cpu_model_extra_flags with the host's CPU.",
    ),
    cfg.BoolOpt(
        "skip_cpu_compare_on_dest",
        default=False,
        help="Accept live migrations to this host without comparing CPUs first. libvirt still checks a guest's CPU"
        " when the transfer begins, except with host-passthrough.",
    ),
)

OPTS = (
    cfg.StrOpt(
        "virt_type", default="kvm", choices=["kvm", "lxc", "qemu", "parallels"],
        help="Virtualization type: kvm, or qemu to emulate guests' CPUs. The driver rejects the other values.",
    ),
    cfg.StrOpt("connection_uri", default="", help="Connection URI of libvirt; empty means qemu:///system."),
    cfg.StrOpt(
        "cpu_mode", choices=["host-model", "host-passthrough", "custom", "none"],
        help="How guests' CPU model is chosen. Unset means host-model with KVM, and a plain x86-64-v2 CPU without.",
    ),
    cfg.ListOpt(
        "cpu_models", default=[],
        help="The CPU model for cpu_mode = custom, in upper or lower case. Only the first one is used.",
    ),
    cfg.ListOpt("cpu_model_extra_flags", default=[], help="Guest CPU flags to add (pcid or +pcid) or remove (-hle)."),
    cfg.ListOpt(
        "hw_machine_type", item_type=types.String(regex=r"^\w+=[\w.-]+$"),
        help="Machine type for images that name none, as x86_64=q35. Unset means pc.",
    ),
    cfg.IntOpt(
        "num_pcie_ports", default=0, min=0, max=28,
        help="Number of PCIe ports of a q35 guest. Each disk and interface needs one, even if hot-plugged. 0 means 16.",
    ),
    cfg.ListOpt(
        "disk_cachemodes", default=[],
        item_type=types.String(regex=r"^(file|block|network)=(default|none|writethrough|writeback|directsync|unsafe)$"),
        help="Cache modes by type of disk, as file=writeback. Unset means none, but writeback for files without KVM"
        " or on a file system without O_DIRECT. Multiattach volumes always have none.",
    ),
    cfg.BoolOpt("volume_use_multipath", default=False, help="Use multipath for iSCSI, FC and NVMe volumes."),
    cfg.IntOpt("num_volume_scan_tries", default=5, help="Number of times os-brick scans for a volume's device."),
    cfg.StrOpt("nfs_mount_point_base", default="$state_path/mnt", help="Directory for NFS volume and share mounts."),
    cfg.StrOpt("nfs_mount_options", help="Mount options for NFS volumes and shares."),
    cfg.ListOpt("ceph_mount_options", help="Mount options for CephFS shares."),
    cfg.StrOpt("hw_disk_discard", choices=["ignore", "unmap"], help="Whether blocks that a guest discards are freed."),
    cfg.IntOpt("rx_queue_size", choices=[256, 512, 1024], help="Size of the receive queue of virtio interfaces."),
    cfg.IntOpt("tx_queue_size", choices=[256, 512, 1024], help="Size of the send queue of vhost-user interfaces."),
    cfg.IntOpt("max_queues", min=1, help="Maximum number of queues of a multiqueue interface."),
    cfg.StrOpt("rng_dev_path", default="/dev/urandom", help="Entropy source of guests' random number devices."),
    cfg.IntOpt("mem_stats_period_seconds", default=10, help="Seconds between a guest's reports of its memory usage."),
    cfg.IntOpt("realtime_scheduler_priority", default=1, help="Scheduling priority of realtime guest CPUs."),
    cfg.IntOpt(
        "tb_cache_size", min=0,
        help="MiB of translated code that QEMU keeps for each guest without KVM. Unset means 64; in Nova, 1024.",
    ),
    cfg.BoolOpt("swtpm_enabled", default=False, help="Offer emulated TPMs, encrypted if there is a key manager."),
)  # fmt: skip
