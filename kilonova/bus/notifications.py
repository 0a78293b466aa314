"""Asynchronous sending of notifications, in the formats and on the topics that Nova uses.

Callers never block: notifications go into a bounded queue, and a background thread sends them. If the queue is full,
they are dropped and counted. Without a configured driver, no payload is built at all. This module must not depend on
the contents of payloads.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from kilonova.bus import libraries
from kilonova.bus.notification_sender import Notification, Sender
from kilonova.core.concurrency.background_queue import BackgroundQueue
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass

MAX_QUEUED: Final = 20_000
"""Enough for a thousand new servers, with `instance.update` and in both formats."""

Payload = Callable[[], Mapping[str, Any]]


@dataclass(frozen=True, slots=True)
class NotificationOptions:
    """The options of `[notifications]` that add notifications or fields.

    on_state_change: `vm_state` or `vm_and_task_state` to send `instance.update`.
    block_devices, shares: whether the payloads of servers list these.
    """

    on_state_change: str | None = None
    block_devices: bool = False
    shares: bool = False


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
        options: NotificationOptions = NotificationOptions(),  # noqa: B008 (frozen)
    ) -> None:
        self.options = options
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

    @property
    def enabled(self) -> bool:
        """Whether notifications are sent in any format."""
        return bool(self._formats)

    def is_enabled(self, *, versioned: bool) -> bool:
        """Return whether versioned notifications are enabled, or legacy ones if `versioned` is false."""
        return versioned in self._formats

    def send(
        self,
        event_type: str,
        payload: Payload,
        publisher: str,
        *,
        versioned: bool,
        ctx: Context | None = None,
        error: bool = False,
    ) -> None:
        """Queue a notification if its format is enabled and the queue has room. Never blocks or raises.

        payload: called later in the sending thread, so the data that it reads must not change.
        publisher: in the form `service:host`.
        error: send it with the priority ERROR.
        """
        if self.is_enabled(versioned=versioned):
            context = ctx.to_message() if ctx is not None else {}
            self.add(lambda: Notification(event_type, publisher, payload(), versioned, context, error))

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


def is_enabled(conf: Any) -> bool:
    """Return whether the configuration names a notification driver other than `noop`."""
    return bool(set(conf.oslo_messaging_notifications.driver) - {"", "noop"})


def from_conf(conf: Any) -> Notifications:
    """Create the notification queue from `[notifications]` and `[oslo_messaging_notifications]`.

    Raises ConfigError for an invalid option.
    """
    if not is_enabled(conf):
        return Notifications(None)
    with libraries.needed_for("[oslo_messaging_notifications] driver"):
        from kilonova.bus import oslo_notifier

    options = oslo_notifier.build_notifier_options(conf)
    topics = tuple(conf.notifications.versioned_notifications_topics)
    formats_by_option = {"both": (True, False), "versioned": (True,), "unversioned": (False,)}
    formats = frozenset(formats_by_option[conf.notifications.notification_format])
    group = conf.notifications
    chosen = NotificationOptions(group.notify_on_state_change, group.bdms_in_notifications, group.include_share_mapping)
    return Notifications(lambda: oslo_notifier.Notifier(options, topics), formats, options=chosen)


def wrap_versioned(name: str, version: str, data: Mapping[str, Any]) -> dict[str, Any]:
    """Wrap data in the `nova_object` envelope of versioned notification payloads."""
    return {
        "nova_object.namespace": "nova",
        "nova_object.name": name,
        "nova_object.version": version,
        "nova_object.data": dict(data),
    }
