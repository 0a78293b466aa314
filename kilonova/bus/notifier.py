"""Notifications through oslo.messaging: to whatever the configured drivers reach. Only `notifications` imports it,
and only where a driver is configured.
"""

from __future__ import annotations

from typing import Any, Final

import oslo_messaging as messaging
from oslo_config import cfg

from kilonova.bus import transient_queues
from kilonova.bus.amqp import check, library_options
from kilonova.bus.notification_sender import Notification
from kilonova.conf.load import ConfigError
from kilonova.core.context import from_message

EXCHANGE: Final = "nova"
"""Where Nova sends them and listeners look for them; `control_exchange` names another."""
_OVER_A_BROKER: Final = frozenset(("messaging", "messagingv2"))


def notifier_options(conf: Any) -> cfg.ConfigOpts:
    """Return the library's options for notifications: as the files have them, its own defaults otherwise.

    ConfigError.
    """
    group = conf.oslo_messaging_notifications
    options, groups = library_options(conf)
    options.set_default("control_exchange", EXCHANGE)
    for name, value in (("driver", group.driver), ("topics", group.topics), ("retry", group.retry)):
        options.set_override(name, value, group="oslo_messaging_notifications")
    url = group.transport_url or conf.transport_url
    if url:
        options.set_override("transport_url", url)
        check(options, groups)
    elif _OVER_A_BROKER & set(group.driver):
        raise ConfigError(
            "[oslo_messaging_notifications] driver needs a message broker: set transport_url there or in [DEFAULT]"
        )
    return options


def _choose_queue_type(options: cfg.ConfigOpts, transport: Any) -> None:
    """Listeners declare the same queues, so these stay transient by default unless the broker refuses. ConfigError."""
    rabbit, retry = options.oslo_messaging_rabbit, options.oslo_messaging_notifications.retry
    if rabbit.rabbit_quorum_queue or rabbit.amqp_durable_queues or not transient_queues.are_refused(transport, retry):
        return
    options.set_default("rabbit_quorum_queue", True, group="oslo_messaging_rabbit")
    if not options.oslo_messaging_rabbit.rabbit_quorum_queue:
        raise ConfigError(
            "The broker for notifications refuses transient queues:"
            " set rabbit_quorum_queue to true in [oslo_messaging_rabbit]"
        )


class _Plain:
    """The library's own serializer leaves the context out, by which listeners tell requests apart."""

    def serialize_context(self, context: Any) -> dict[str, Any]:
        """What the library lets through of it, as a map."""
        return dict(context.to_dict())

    def serialize_entity(self, _context: Any, entity: Any) -> Any:
        """As it is."""
        return entity


class Notifier:
    """See `notifications.Sender`. Waits for a broker that is away, as long as `retry` says."""

    def __init__(self, options: cfg.ConfigOpts, versioned_topics: tuple[str, ...]) -> None:
        self._transport = messaging.get_notification_transport(options)
        if _OVER_A_BROKER & set(options.oslo_messaging_notifications.driver):
            _choose_queue_type(options, self._transport)
        plain = _Plain()
        self._by_format = {
            True: messaging.Notifier(self._transport, topics=list(versioned_topics), serializer=plain),
            False: messaging.Notifier(self._transport, serializer=plain),
        }

    def send(self, notification: Notification) -> None:
        """Send one, of priority ERROR or INFO."""
        notifier = self._by_format[notification.versioned].prepare(publisher_id=notification.publisher)
        context = from_message(dict(notification.context), overwrite=False)
        send = notifier.error if notification.error else notifier.info
        send(context, notification.event_type, dict(notification.payload))

    def close(self) -> None:
        """Close its connections."""
        self._transport.cleanup()
