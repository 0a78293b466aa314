"""Asynchronous sending of notifications, in the formats and on the topics that Nova uses.

Callers never block: notifications go into a bounded queue, and a background thread sends them. If the queue is full,
they are dropped and counted. Without a configured driver, no payload is built at all. This module must not depend on
the contents of payloads.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from kilonova.bus.notification_sender import Notification, Sender
from kilonova.core.concurrency.background_queue import BackgroundQueue
from kilonova.core.context import Context

MAX_QUEUED: Final = 1000

Payload = Callable[[], Mapping[str, Any]]


class _NullSender:
    """The sender that discards notifications, used if no driver is configured."""

    def send(self, notification: Notification) -> None:
        return

    def close(self) -> None:
        return


class Notifications:
    """A queue that accepts notifications from any thread and sends them in the background once started.

    formats: the enabled notification formats, as a collection of True (versioned) and False (legacy).
    sender: a factory for the sender, called in the background thread for the first notification.
    """

    def __init__(
        self,
        sender: Callable[[], Sender] | None,
        formats: frozenset[bool] = frozenset((True, False)),
        queued: int = MAX_QUEUED,
    ) -> None:
        self._create_sender, self._formats = sender, formats if sender is not None else frozenset()
        self._sender: Sender | None = None
        self._queue: BackgroundQueue[Callable[[], Notification]] = BackgroundQueue(
            "notifications",
            self._send,
            max_queued=queued,
            batch_size=1,
            on_stop=self._close,
            drop_warning="%d notifications could not be sent: their broker is unreachable or too slow",
        )
        self.stop = self._queue.stop

    @property
    def dropped(self) -> int:
        """The number of notifications dropped because the queue was full or sending failed."""
        return self._queue.dropped

    @property
    def sent(self) -> int:
        """The number of notifications sent."""
        return self._queue.done

    def is_enabled(self, *, versioned: bool) -> bool:
        """Return whether versioned notifications are enabled, or legacy ones if `versioned` is false."""
        return versioned in self._formats

    def send(
        self, event_type: str, payload: Payload, publisher: str, *, versioned: bool, ctx: Context | None = None
    ) -> None:
        """Queue a notification if its format is enabled and the queue has room. Never blocks or raises.

        payload: called later in the sending thread, so the data that it reads must not change.
        publisher: in the form `service:host`.
        """
        if self.is_enabled(versioned=versioned):
            context = ctx.to_message() if ctx is not None else {}
            self.add(lambda: Notification(event_type, publisher, payload(), versioned, context))

    def add(self, build: Callable[[], Notification]) -> None:
        """Queue a function that the sending thread calls to build a notification. Never blocks.

        The caller must have checked that the notification's format (versioned or legacy) is enabled.
        """
        self._queue.add(build)

    def open_sender(self) -> Sender:
        """Create a synchronous sender for notifications that must not be dropped. The caller must close it."""
        return _NullSender() if self._create_sender is None else self._create_sender()

    def start(self) -> None:
        """Start the sending thread, if a notification driver is configured."""
        if self._create_sender is not None:
            self._queue.start()

    def _send(self, builders: Sequence[Callable[[], Notification]]) -> int:
        assert self._create_sender is not None
        self._sender = self._sender or self._create_sender()
        for build in builders:
            self._sender.send(build())
        return len(builders)

    def _close(self) -> None:
        if self._sender is not None:
            self._sender.close()
            self._sender = None


def from_conf(conf: Any) -> Notifications:
    """Create the notification queue from `[notifications]` and `[oslo_messaging_notifications]`.

    Raises ConfigError for an invalid option.
    """
    if not set(conf.oslo_messaging_notifications.driver) - {"", "noop"}:
        return Notifications(None)
    from kilonova.bus import oslo_notifier

    options = oslo_notifier.build_notifier_options(conf)
    topics = tuple(conf.notifications.versioned_notifications_topics)
    formats_by_option = {"both": (True, False), "versioned": (True,), "unversioned": (False,)}
    formats = frozenset(formats_by_option[conf.notifications.notification_format])
    return Notifications(lambda: oslo_notifier.Notifier(options, topics), formats)


def wrap_versioned(name: str, version: str, data: Mapping[str, Any]) -> dict[str, Any]:
    """Wrap data in the `nova_object` envelope of versioned notification payloads."""
    return {
        "nova_object.namespace": "nova",
        "nova_object.name": name,
        "nova_object.version": version,
        "nova_object.data": dict(data),
    }
