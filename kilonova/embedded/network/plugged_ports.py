"""Lookup of recently plugged ports, whose events compute may have missed while the service was down."""

from __future__ import annotations

from typing import Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.embedded.external_events import MAX_QUEUED_EVENTS, Event
from kilonova.embedded.network.device_owners import belongs_to_server, build_event
from kilonova.embedded.network.tables import PORTS
from kilonova.sql.engine import Database

_RECENT: Final = 600.0  # seconds; longer than vif_plugging_timeout, after which nobody waits any more
_PLUGGED = (
    sa.select(PORTS)
    .where(PORTS.c.status == "ACTIVE", PORTS.c.binding_host_id != "", PORTS.c.device_id != "")
    .where(PORTS.c.updated_at > sa.bindparam("since", type_=PORTS.c.updated_at.type))
    .limit(MAX_QUEUED_EVENTS)
)


def list_recent_plug_events(database: Database) -> list[Event]:
    """Return a `network-vif-plugged` event for each recently plugged port, to resend after a restart.

    Servers that are being built may still be waiting for them.
    """
    with database.read() as c:
        ports = [dict(row) for row in c.execute(_PLUGGED, {"since": clock.after(-_RECENT)}).mappings()]
    return [build_event("network-vif-plugged", port) for port in ports if belongs_to_server(port)]
