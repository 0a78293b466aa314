"""Queries of the guests that the records do not explain. The table is empty, except after a restore."""

from __future__ import annotations

from typing import NamedTuple

import sqlalchemy as sa

from kilonova.db.cell_schema import stray_guests
from kilonova.sql.connection import Connection

_G = stray_guests.c
_ALL = sa.select(stray_guests).order_by(_G.guest_uuid, _G.host)
_OF_SERVER = _ALL.where(_G.guest_uuid == sa.bindparam("b_server"))
_INSERT = sa.insert(stray_guests)
_DELETE = sa.delete(stray_guests).where(_G.guest_uuid == sa.bindparam("b_server"), _G.host == sa.bindparam("b_host"))


class StrayGuest(NamedTuple):
    """A row of `stray_guests`."""

    guest_uuid: str
    host: str
    display_name: str
    project_id: str
    volumes: list[str]
    offloaded: bool = False


def list_all(connection: Connection) -> list[StrayGuest]:
    """Return the stray guests of a cell."""
    return [StrayGuest(*row) for row in connection.execute(_ALL)]


def list_for_server(connection: Connection, server: str) -> list[StrayGuest]:
    """Return the stray guests of a server."""
    return [StrayGuest(*row) for row in connection.execute(_OF_SERVER, {"b_server": server})]


def store(connection: Connection, guest: StrayGuest) -> None:
    """Insert or replace a stray guest."""
    delete(connection, guest.guest_uuid, guest.host)
    connection.execute(_INSERT, guest._asdict())


def delete(connection: Connection, server: str, host: str) -> None:
    """Delete the row of a guest that is gone, or has a record now."""
    connection.execute(_DELETE, {"b_server": server, "b_host": host})
