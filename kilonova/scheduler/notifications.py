"""The notifications `scheduler.select_destinations.start` and `.end`. A decision that fails sends no `end`."""

from __future__ import annotations

from typing import Final, Literal

from kilonova.bus.calls import SelectDestinations
from kilonova.bus.notifications import Notifications
from kilonova.bus.request_spec_payloads import build_unversioned_payload, build_versioned_payload
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass

_EVENT: Final = "scheduler.select_destinations"


@dataclass(frozen=True, slots=True)
class DecisionNotifications:
    """The sender of `scheduler.select_destinations` notifications for the scheduler on `host`."""

    notifications: Notifications
    host: str

    def send(self, phase: Literal["start", "end"], ctx: Context, message: SelectDestinations) -> None:
        """Queue the notification in the versioned and the unversioned format. Does not block or raise."""
        spec, server, event = message.spec, message.servers[0], f"{_EVENT}.{phase}"
        send = self.notifications.send
        send(event, lambda: build_unversioned_payload(spec, server), f"scheduler.{self.host}", versioned=False, ctx=ctx)
        send(
            event, lambda: build_versioned_payload(spec, server), f"nova-scheduler:{self.host}", versioned=True, ctx=ctx
        )
