"""Options in `[libvirt]` for snapshots, resizes and live migrations that only the libvirt driver reads."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.StrOpt("snapshot_image_format", choices=["raw", "qcow2", "vmdk", "vdi"], help="The default is qcow2."),
    cfg.BoolOpt("snapshot_compression", default=False, help="Compress snapshots in the format qcow2."),
    cfg.StrOpt(
        "remote_filesystem_transport",
        default="ssh",
        choices=["ssh", "rsync"],
        help="How this host fetches the files of a guest from another one: with tar or with rsync, both over SSH.",
    ),
    cfg.StrOpt(
        "migration_inbound_addr",
        default="$my_ip",
        help="The address at which other hosts reach this one by SSH; %s is its name.",
    ),
    cfg.HostDomainOpt(
        "live_migration_inbound_addr",
        help="The address or name to which other hosts send running guests. The default is my_ip.",
    ),
    cfg.StrOpt("live_migration_scheme", help="How other hosts reach this one's libvirt: tls, ssh, or by default tcp."),
    cfg.StrOpt("live_migration_uri", help="The whole URI for that, with %s in place of this host's address."),
    cfg.BoolOpt(
        "live_migration_with_native_tls",
        default=False,
        help="Have QEMU encrypt memory and disks, with the certificates that qemu.conf names.",
    ),
    cfg.IntOpt("live_migration_bandwidth", default=0, help="MiB/s that a migration may use; 0 is no limit."),
    cfg.IntOpt(
        "live_migration_downtime",
        default=500,
        min=100,
        help="Milliseconds for which a guest may be paused at the end of a long live migration.",
    ),
    cfg.IntOpt("live_migration_downtime_steps", default=10, min=3, help="Steps in which the downtime grows to that."),
    cfg.IntOpt(
        "live_migration_downtime_delay",
        default=75,
        min=3,
        help="Seconds between these steps, for each GiB of memory and copied disks.",
    ),
    cfg.BoolOpt(
        "live_migration_permit_auto_converge",
        default=False,
        help="Slow down a guest that changes its memory faster than it is sent, unless post-copy is permitted.",
    ),
)
