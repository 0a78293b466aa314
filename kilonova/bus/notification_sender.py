"""A notification, and the interface of the objects that send notifications."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Protocol

from kilonova.core.data_classes import dataclass


@dataclass(frozen=True, slots=True)
class Notification:
    """One notification to send.

    versioned: whether it has the versioned or the legacy format, which also selects its topics.
    context: the request context of the caller.
    error: whether its priority is ERROR instead of INFO.
    """

    event_type: str
    publisher: str
    payload: Mapping[str, Any]
    versioned: bool
    context: Mapping[str, Any]
    error: bool = False


class Sender(Protocol):
    """The interface for delivering notifications to listeners. `Notifier` implements it with oslo.messaging."""

    def send(self, notification: Notification) -> None: ...

    def close(self) -> None: ...
