"""`[notifications]` and `[oslo_messaging_notifications]`: formats, topics and drivers of notifications."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.StrOpt(
        "notification_format",
        default="unversioned",
        choices=["both", "versioned", "unversioned"],
        help="Format of the notifications that are sent.",
    ),
    cfg.StrOpt(
        "notify_on_state_change",
        choices=[None, "vm_state", "vm_and_task_state"],
        deprecated_group="DEFAULT",
        help="Send instance.update when a server changes; vm_state omits its former task_state. Unset sends none.",
    ),
    cfg.BoolOpt("bdms_in_notifications", default=False, help="List a server's volumes in versioned notifications."),
    cfg.BoolOpt("include_share_mapping", default=False, help="List a server's shares in versioned notifications."),
    cfg.ListOpt(
        "versioned_notifications_topics",
        default=["versioned_notifications"],
        help="Topics of versioned notifications.",
    ),
)

MESSAGING = (
    cfg.MultiStrOpt(
        "driver",
        default=[],
        help="Drivers of oslo.messaging that send notifications (messagingv2, log …), repeatable; unset sends none.",
    ),
    cfg.StrOpt(
        "transport_url",
        secret=True,
        help="URL of the message broker for notifications; unset means [DEFAULT] transport_url.",
    ),
    cfg.ListOpt("topics", default=["notifications"], help="Topics of unversioned notifications."),
    cfg.IntOpt("retry", default=-1, help="Number of retries for a notification that cannot be sent; -1 is unlimited."),
)
