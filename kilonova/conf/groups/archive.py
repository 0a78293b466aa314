"""`[archive]`: options for automatic archiving and purging of deleted servers."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.IntOpt(
        "after_days",
        default=0,
        min=0,
        help="Days after which conductors archive deleted servers, which hides them from the API; 0 means never.",
    ),
    cfg.IntOpt(
        "purge_after_days",
        default=0,
        min=0,
        help="Days after a server's deletion at which it is purged from the archive tables; 0 means never.",
    ),
)
