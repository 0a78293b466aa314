"""`[DEFAULT]` options of the conductors' periodic tasks, which are in `conductor/reconcilers/`."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.IntOpt(
        "instance_build_timeout",
        default=0,
        min=0,
        help="Seconds after which a server that is still building is set to ERROR; 0 is never. Conductors read it.",
    ),
    cfg.IntOpt(
        "reboot_timeout",
        default=0,
        min=0,
        help="Seconds after which a soft reboot becomes a hard one; 0 is never. Conductors read it.",
    ),
    cfg.IntOpt(
        "rescue_timeout",
        default=0,
        min=0,
        help="Seconds after which a rescued server is unrescued automatically; 0 is never. Conductors read it.",
    ),
    cfg.IntOpt(
        "resize_confirm_window",
        default=0,
        min=0,
        help="Seconds after which a resize or cold migration is auto-confirmed; 0 is never. Conductors read it.",
    ),
    cfg.IntOpt(
        "shelved_offload_time",
        default=0,
        help="Seconds after which a shelved server is offloaded; 0 is immediately, -1 never. Conductors read it.",
    ),
    cfg.IntOpt(
        "shelved_poll_interval",
        default=3600,
        help="Seconds between checks for shelved servers to offload; 0 is 60, negative never. Conductors read it.",
    ),
    cfg.IntOpt(
        "volume_usage_poll_interval",
        default=0,
        help="Seconds between volume.usage notifications, which report servers' volume reads and writes;"
        " 0 and below sends none. Conductors read it.",
    ),
    cfg.IntOpt(
        "sync_power_state_interval",
        default=600,
        help="Seconds between comparisons of guests' power states with the database. 0 is 60; if negative, they are"
        " compared only when an agent starts. Conductors read it.",
    ),
    cfg.StrOpt(
        "running_deleted_instance_action",
        default="reap",
        choices=("reap", "log", "shutdown", "noop"),
        help="Action for guests that remain after their server was deleted, as when a host was down: remove, log,"
        " power off or ignore them. Conductors read it.",
    ),
    cfg.IntOpt(
        "running_deleted_instance_timeout",
        default=0,
        help="Seconds after a server's deletion before running_deleted_instance_action applies. Conductors read it.",
    ),
    cfg.BoolOpt(
        "resume_guests_state_on_host_boot",
        default=False,
        help="Whether guests that were running before a host reboot are started again. Otherwise their servers are"
        " stopped. Conductors read it.",
    ),
)
