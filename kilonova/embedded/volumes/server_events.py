"""The `volume-extended` and `volume-reimaged` events that are sent to compute for a volume's servers.

The volume keeps a transitional status until the events are delivered. After a crash, that status identifies the events
to resend.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.external_events import Event
from kilonova.embedded.volumes.attachments import sync_volume_status
from kilonova.embedded.volumes.backend import REIMAGING, has_job
from kilonova.embedded.volumes.tables import attachments, volumes
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

EXTENDING: Final = "extending"
_EVENTS: Final = {EXTENDING: ("volume-extended", "attached"), REIMAGING: ("volume-reimaged", "reserved")}
"""By the volume's status: the event, and the status of the attachments whose servers get it."""


def build_events(c: Connection, volume: Row) -> list[Event]:
    """Return the events that tell compute that a volume was extended or reimaged, one per attached server."""
    name, status = _EVENTS[volume["status"]]
    matching = attachments.find(c, {"volume_id": volume["id"], "status": status})
    return [
        {"name": name, "server_uuid": attachment["instance_uuid"], "tag": volume["id"], "status": "completed"}
        for attachment in matching
        if attachment["instance_uuid"] is not None
    ]


def list_undelivered(database: Database) -> list[Event]:
    """Return the volume events that compute may not have received, to resend at startup."""
    with database.read() as c:
        done = [row for row in volumes.find(c, {"status": list(_EVENTS)}) if not has_job(c, row, REIMAGING)]
        return [event for volume in done for event in build_events(c, volume)]


def mark_delivered(database: Database, events: Sequence[Event]) -> None:
    """Restore the normal status of the volumes whose events have been sent to compute."""
    for key in dict.fromkeys(event["tag"] for event in events):
        with database.write() as c:
            volume = volumes.get(c, key, lock=True)
            if volume is not None and volume["status"] in _EVENTS:
                sync_volume_status(c, volume)
