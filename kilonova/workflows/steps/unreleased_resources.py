"""Records of ports and volume attachments that were detached from a server but could not be released.

The records are in the server's system metadata. They show a periodic reconciler which resources it may release later.
"""

from __future__ import annotations

from typing import Final

from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.sql.connection import Connection

_PREFIX: Final = "kilonova_unreleased_"


def record(connection: Connection, server: str, resource: str) -> None:
    """Record a port or volume attachment as detached but not released. Does nothing if the server is deleted."""
    servers.lock(connection, server)
    if (row := servers.read(connection, server)) is not None:
        servers.update(connection, server, {"system_metadata": row.system_metadata | {_PREFIX + resource: ""}})


def forget(connection: Connection, server: str, resource: str) -> None:
    """Delete the record of a port or an attachment that was released."""
    servers.lock(connection, server)
    if (row := servers.read(connection, server)) is not None and is_recorded(row, resource):
        metadata = {key: value for key, value in row.system_metadata.items() if key != _PREFIX + resource}
        servers.update(connection, server, {"system_metadata": metadata})


def is_recorded(server: Server, resource: str) -> bool:
    """Return whether a port or volume attachment is recorded as detached from the server but not released."""
    return _PREFIX + resource in server.system_metadata
