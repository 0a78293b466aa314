"""Notifications: what happened, told to whoever listens, in the formats and on the topics that Nova uses.

They wait for nobody and hold nobody up: a bounded queue, and a thread of its own that sends. What finds the queue full
is dropped and counted. Without a driver nothing is made at all. It must not know what is told.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from kilonova.bus.notification_sender import Notification, Sender
from kilonova.core.concurrency.background_queue import BackgroundQueue
from kilonova.core.context import Context

QUEUED: Final = 1000

Payload = Callable[[], Mapping[str, Any]]


class _Nobody:
    """The sender where no driver is configured."""

    def send(self, notification: Notification) -> None:
        return

    def close(self) -> None:
        return


class Notifications:
    """Takes notifications from any thread and sends them in its own, between `start` and `stop`.

    formats: the formats that are wanted, True for versioned. sender: opened in that thread, when the first is sent.
    """

    def __init__(
        self,
        sender: Callable[[], Sender] | None,
        formats: frozenset[bool] = frozenset((True, False)),
        queued: int = QUEUED,
    ) -> None:
        self._open, self._formats = sender, formats if sender is not None else frozenset()
        self._sender: Sender | None = None
        self._aside: BackgroundQueue[Callable[[], Notification]] = BackgroundQueue(
            "notifications",
            self._send,
            max_queued=queued,
            batch_size=1,
            on_stop=self._close,
            drop_warning="%d notifications could not be sent: their broker is away or too slow",
        )
        self.stop = self._aside.stop

    @property
    def dropped(self) -> int:
        """How many found the queue full or could not be sent."""
        return self._aside.dropped

    @property
    def sent(self) -> int:
        """How many were sent."""
        return self._aside.done

    def wants(self, *, versioned: bool) -> bool:
        """Return whether notifications of this format are sent."""
        return versioned in self._formats

    def send(
        self, event_type: str, payload: Payload, publisher: str, *, versioned: bool, ctx: Context | None = None
    ) -> None:
        """Tell it, if the format is wanted and there is room. Never waits and never fails.

        payload: called in the thread that sends, so what it reads must not change. publisher: as `service:host`.
        """
        if self.wants(versioned=versioned):
            context = ctx.to_message() if ctx is not None else {}
            self.add(lambda: Notification(event_type, publisher, payload(), versioned, context))

    def add(self, make: Callable[[], Notification]) -> None:
        """Queue a notification of a wanted format, which the thread that sends makes. Does not block or raise."""
        self._aside.add(make)

    def open(self) -> Sender:
        """Return a sender for the caller's own thread, for notifications that must not be dropped.

        The caller closes it.
        """
        return _Nobody() if self._open is None else self._open()

    def start(self) -> None:
        """Begin to send, where there is something to send with."""
        if self._open is not None:
            self._aside.start()

    def _send(self, waiting: Sequence[Callable[[], Notification]]) -> int:
        assert self._open is not None
        self._sender = self._sender or self._open()
        for make in waiting:
            self._sender.send(make())
        return len(waiting)

    def _close(self) -> None:
        if self._sender is not None:
            self._sender.close()
            self._sender = None


def from_conf(conf: Any) -> Notifications:
    """As `[notifications]` and `[oslo_messaging_notifications]` say. ConfigError for what cannot be used."""
    if not set(conf.oslo_messaging_notifications.driver) - {"", "noop"}:
        return Notifications(None)
    from kilonova.bus import notifier

    options = notifier.notifier_options(conf)
    topics = tuple(conf.notifications.versioned_notifications_topics)
    wanted = {"both": (True, False), "versioned": (True,), "unversioned": (False,)}
    formats = frozenset(wanted[conf.notifications.notification_format])
    return Notifications(lambda: notifier.Notifier(options, topics), formats)


def versioned(name: str, version: str, data: Mapping[str, Any]) -> dict[str, Any]:
    """Return a payload, or a part of one, as versioned notifications have them."""
    return {
        "nova_object.namespace": "nova",
        "nova_object.name": name,
        "nova_object.version": version,
        "nova_object.data": dict(data),
    }
