"""Records the ports and attachments that a server has given up, and that their service could not be told to release.

The record is in the server's system metadata. It is the evidence by which a reconciler releases them later.
"""

from __future__ import annotations

from typing import Final

from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.sql.connection import Connection

_PREFIX: Final = "kilonova_unreleased_"


def record(connection: Connection, server: str, resource: str) -> None:
    """Record the id of a port or an attachment. Does nothing if the server is deleted."""
    servers.lock(connection, server)
    if (found := servers.read(connection, server)) is not None:
        servers.change(connection, server, {"system_metadata": found.system_metadata | {_PREFIX + resource: ""}})


def forget(connection: Connection, server: str, resource: str) -> None:
    """Delete the record of a port or an attachment that was released."""
    servers.lock(connection, server)
    if (found := servers.read(connection, server)) is not None and is_recorded(found, resource):
        kept = {key: value for key, value in found.system_metadata.items() if key != _PREFIX + resource}
        servers.change(connection, server, {"system_metadata": kept})


def is_recorded(server: Server, resource: str) -> bool:
    """Return whether the server has given up the port or the attachment."""
    return _PREFIX + resource in server.system_metadata
