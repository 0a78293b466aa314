"""Events for the servers that have a volume: it has grown, or it has the content of another image.

The volume has a status of its own until compute has the events. After a crash the service finds by it what compute may
not know.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from kilonova.embedded.events import Event
from kilonova.embedded.store import Row
from kilonova.embedded.volumes.attachments import settle
from kilonova.embedded.volumes.backend import REIMAGING, has_job
from kilonova.embedded.volumes.tables import attachments, volumes
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

EXTENDING: Final = "extending"
_EVENTS: Final = {EXTENDING: ("volume-extended", "attached"), REIMAGING: ("volume-reimaged", "reserved")}
"""By the volume's status: the event, and the status of the attachments whose servers get it."""


def events_of(c: Connection, volume: Row) -> list[Event]:
    """Return the events that the volume's status stands for, one for each server."""
    name, status = _EVENTS[volume["status"]]
    held = attachments.find(c, {"volume_id": volume["id"], "status": status})
    return [
        {"name": name, "server_uuid": one["instance_uuid"], "tag": volume["id"], "status": "completed"}
        for one in held
        if one["instance_uuid"] is not None
    ]


def not_told(database: Database) -> list[Event]:
    """Return the events that compute may not have."""
    with database.read() as c:
        done = [one for one in volumes.find(c, {"status": list(_EVENTS)}) if not has_job(c, one, REIMAGING)]
        return [event for volume in done for event in events_of(c, volume)]


def told(database: Database, events: Sequence[Event]) -> None:
    """Give the volumes of these events the status that they had before."""
    for key in dict.fromkeys(event["tag"] for event in events):
        with database.write() as c:
            volume = volumes.get(c, key, lock=True)
            if volume is not None and volume["status"] in _EVENTS:
                settle(c, volume)
