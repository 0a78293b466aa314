"""The notification sender that uses oslo.messaging and its configured drivers.

Only `notifications` imports this module, and only if a driver is configured.
"""

from __future__ import annotations

from importlib.metadata import entry_points
from typing import Any, Final

import oslo_messaging as messaging
from oslo_config import cfg

from kilonova.bus import node_failover, transient_queues
from kilonova.bus.amqp import check_options, parse_url, read_library_options
from kilonova.bus.notification_sender import Notification
from kilonova.conf.load import ConfigError
from kilonova.core.context import from_message

EXCHANGE: Final = "nova"
"""The exchange where Nova publishes notifications and listeners expect them; `control_exchange` overrides it."""
_BROKER_DRIVERS: Final = frozenset(("messaging", "messagingv2"))


def build_notifier_options(conf: Any) -> cfg.ConfigOpts:
    """Build oslo.messaging's notification options from the configuration files and the library's defaults.

    Raises ConfigError if an option is invalid or a required transport URL is missing.
    """
    group = conf.oslo_messaging_notifications
    _check_destinations(conf)
    options, groups = read_library_options(conf)
    options.set_default("control_exchange", EXCHANGE)
    for name, value in (("driver", group.driver), ("topics", group.topics), ("retry", group.retry)):
        options.set_override(name, value, group="oslo_messaging_notifications")
    url = group.transport_url or conf.transport_url
    if url:
        options.set_override("transport_url", url)
        check_options(options, groups)
    elif _BROKER_DRIVERS & set(group.driver):
        raise ConfigError(
            "[oslo_messaging_notifications] driver needs a message broker: set transport_url there or in [DEFAULT]"
        )
    return options


def _check_destinations(conf: Any) -> None:
    """Raise ConfigError for an unknown driver or a format without topics. oslo.messaging would just send nothing."""
    group, form = conf.oslo_messaging_notifications, conf.notifications.notification_format
    installed = entry_points(group="oslo.messaging.notify.drivers").names
    if unknown := sorted(set(group.driver) - {"", *installed}):
        raise ConfigError(
            f"[oslo_messaging_notifications] driver {unknown[0]!r} is none of {', '.join(sorted(installed))}."
            " Repeat the option for several drivers."
        )
    if form != "unversioned" and not conf.notifications.versioned_notifications_topics:
        raise ConfigError("[notifications] versioned_notifications_topics is empty, so none could be sent.")
    if form != "versioned" and not group.topics:
        raise ConfigError(
            "[oslo_messaging_notifications] topics is empty, so no unversioned notification could be sent."
        )


def _choose_queue_type(options: cfg.ConfigOpts, transport: Any) -> None:
    """Switch notifications to quorum queues if the broker rejects transient queues.

    Transient queues are the default, because listeners declare the same queues. Raises ConfigError if quorum queues are
    needed but the options disable them.
    """
    rabbit, retry = options.oslo_messaging_rabbit, options.oslo_messaging_notifications.retry
    if rabbit.rabbit_quorum_queue or rabbit.amqp_durable_queues or not transient_queues.are_rejected(transport, retry):
        return
    options.set_default("rabbit_quorum_queue", True, group="oslo_messaging_rabbit")
    if not options.oslo_messaging_rabbit.rabbit_quorum_queue:
        raise ConfigError(
            "The broker for notifications refuses transient queues:"
            " set rabbit_quorum_queue to true in [oslo_messaging_rabbit]"
        )


class _ContextSerializer:
    """A serializer that keeps the request context for listeners; oslo.messaging's default serializer drops it."""

    def serialize_context(self, context: Any) -> dict[str, Any]:
        """Return the context, as already filtered by oslo.messaging, as a dict."""
        return dict(context.to_dict())

    def serialize_entity(self, _context: Any, entity: Any) -> Any:
        """Return the payload unchanged."""
        return entity


class Notifier:
    """The `Sender` that uses oslo.messaging. It waits for an unreachable broker as the option `retry` allows."""

    def __init__(self, options: cfg.ConfigOpts, versioned_topics: tuple[str, ...]) -> None:
        self._transport = messaging.get_notification_transport(options, parse_url(options))
        self._nodes: node_failover.Nodes | None = None
        if _BROKER_DRIVERS & set(options.oslo_messaging_notifications.driver):
            self._nodes = node_failover.install(self._transport)
            _choose_queue_type(options, self._transport)
        serializer = _ContextSerializer()
        self._by_format = {
            True: messaging.Notifier(self._transport, topics=list(versioned_topics), serializer=serializer),
            False: messaging.Notifier(self._transport, serializer=serializer),
        }

    def send(self, notification: Notification) -> None:
        """Send a notification with priority ERROR or INFO."""
        notifier = self._by_format[notification.versioned].prepare(publisher_id=notification.publisher)
        context = from_message(dict(notification.context), overwrite=False)
        send = notifier.error if notification.error else notifier.info
        send(context, notification.event_type, dict(notification.payload))

    def close(self) -> None:
        """Close the connections to the broker."""
        if self._nodes is not None:
            self._nodes.is_closed = True
        self._transport.cleanup()
