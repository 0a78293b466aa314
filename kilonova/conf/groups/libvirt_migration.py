"""Options in `[libvirt]` for snapshots, resizes and live migrations that only the libvirt driver reads."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.StrOpt(
        "snapshot_image_format",
        choices=["raw", "qcow2", "vmdk", "vdi"],
        help="Disk format of server snapshots; unset means qcow2, but raw for disks in Ceph.",
    ),
    cfg.BoolOpt("snapshot_compression", default=False, help="Compress server snapshots whose format is qcow2."),
    cfg.StrOpt(
        "remote_filesystem_transport",
        default="ssh",
        choices=["ssh", "rsync"],
        help="How this host copies a guest's files from another host: ssh uses tar, rsync uses rsync; both over SSH.",
    ),
    cfg.StrOpt(
        "migration_inbound_addr",
        default="$my_ip",
        help="Address at which other hosts reach this host by SSH for migrations; %s stands for its host name.",
    ),
    cfg.HostDomainOpt(
        "live_migration_inbound_addr",
        help="Address or name at which this host receives live migrations; unset means my_ip.",
    ),
    cfg.StrOpt(
        "live_migration_scheme",
        help="URI scheme for live migration to this host's libvirt: tls, ssh, or by default tcp.",
    ),
    cfg.StrOpt(
        "live_migration_uri",
        help="Full libvirt URI for live migration to this host; %s stands for this host's address.",
    ),
    cfg.BoolOpt(
        "live_migration_with_native_tls",
        default=False,
        help="Encrypt live migration of memory and disks with QEMU's native TLS, using the certificates in qemu.conf.",
    ),
    cfg.IntOpt(
        "live_migration_bandwidth", default=0, help="Maximum bandwidth of a live migration in MiB/s; 0 is unlimited."
    ),
    cfg.IntOpt(
        "live_migration_parallel_connections",
        default=1,
        help="Number of connections that carry the memory of a migrating guest; each can use a CPU on both hosts."
        " Together with live_migration_permit_post_copy, more than one needs QEMU 10.1.",
    ),
    cfg.IntOpt(
        "live_migration_downtime",
        default=500,
        min=100,
        help="Milliseconds for which a guest may be paused at the end of a long live migration.",
    ),
    cfg.IntOpt(
        "live_migration_downtime_steps",
        default=10,
        min=3,
        help="Number of steps in which the allowed downtime grows to live_migration_downtime.",
    ),
    cfg.IntOpt(
        "live_migration_downtime_delay",
        default=75,
        min=3,
        help="Seconds between increases of a live migration's allowed downtime, per GiB of memory and copied disks.",
    ),
    cfg.BoolOpt(
        "live_migration_permit_auto_converge",
        default=False,
        help="Throttle a guest that dirties memory faster than live migration copies it, unless post-copy is allowed.",
    ),
)
