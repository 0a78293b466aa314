"""A notification, and the interface of the objects that send notifications."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Protocol


@dataclass(frozen=True, slots=True)
class Notification:
    """One of them. versioned: which of the two formats, and so which topics. context: who asked. error: whether its
    priority is ERROR and not INFO.
    """

    event_type: str
    publisher: str
    payload: Mapping[str, Any]
    versioned: bool
    context: Mapping[str, Any]
    error: bool = False


class Sender(Protocol):
    """What brings them to others; `notifier` has the one of oslo.messaging."""

    def send(self, notification: Notification) -> None: ...

    def close(self) -> None: ...
