"""Driver-independent live migration options. Options that Nova has in `[libvirt]` keep that group."""

from __future__ import annotations

from oslo_config import cfg

DEFAULT = (
    cfg.IntOpt(
        "max_concurrent_live_migrations",
        default=1,
        min=0,
        help="Maximum number of concurrent outgoing live migrations per host; others are queued. 0 is unlimited.",
    ),
)

LIBVIRT = (
    cfg.IntOpt(
        "live_migration_completion_timeout",
        default=800,
        min=0,
        help="Seconds that a live migration may run, for each GiB of memory and copied disks; 0 is no limit.",
    ),
    cfg.StrOpt(
        "live_migration_timeout_action",
        default="abort",
        choices=["abort", "force_complete"],
        help="Action to take when a live migration exceeds live_migration_completion_timeout.",
    ),
    cfg.BoolOpt(
        "live_migration_permit_post_copy",
        default=False,
        help="When a live migration is forced to complete, switch to post-copy instead of pausing the guest.",
    ),
)
