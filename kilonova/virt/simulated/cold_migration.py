"""Resize and cold migration of simulated guests (`virt.driver.ColdMigration`).

If one host has both the original and the copy, the inactive version's rows are stored under the server's id plus the
suffix ASIDE. So they still count in the host's usage, and keep their CPUs and devices.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from kilonova.bus.guest import GuestSpec, Version
from kilonova.core import states
from kilonova.virt.driver import GuestNotFound
from kilonova.virt.simulated.store import ASIDE, VERSIONED_TABLES, Guest, GuestStore

_MARK: Final = "INSERT OR REPLACE INTO versions VALUES (?, ?, ?, ?)"


def pack(store: GuestStore, guest: Guest, migration: str) -> dict[str, Any]:
    """Mark a guest as the migration's original, and return its simulated disk content: the boot count."""
    with store.file.transaction() as db:
        _delete(db, guest.host, guest.spec.uuid + ASIDE)
        db.execute(_MARK, (guest.host, guest.spec.uuid, migration, "original"))
    return {"boots": guest.boots, "started_at": guest.started_at}


def unpack(store: GuestStore, host: str, guest: GuestSpec, migration: str, packed: Mapping[str, Any]) -> None:
    """Create the resized copy of a guest on the destination, shut off."""
    with store.file.transaction() as db:
        if _find_key(db, host, guest.uuid, migration, "original") == guest.uuid:
            _swap(db, host, guest.uuid)
        db.execute(_MARK, (host, guest.uuid, migration, "copy"))
    spec = msgspec.structs.replace(guest, admin_password=None)
    store.put(Guest(host, spec, states.SHUTDOWN, packed["boots"], packed["started_at"]))


def activate(store: GuestStore, host: str, server: str, migration: str, version: Version) -> None:
    """Make the migration's original or copy the guest's current version. Raises GuestNotFound."""
    with store.file.transaction() as db:
        key = _find_key(db, host, server, migration, version)
        if key == server + ASIDE:
            _swap(db, host, server)
    if key is None:
        raise GuestNotFound(server=server, host=host)


def discard(store: GuestStore, host: str, server: str, migration: str, version: Version) -> None:
    """Delete the migration's original or copy, and make the other version current if this host has it."""
    with store.file.transaction() as db:
        key = _find_key(db, host, server, migration, version)
        if key is not None:
            _delete(db, host, key)
        if key == server:
            _swap(db, host, server)


def _find_key(db: sqlite3.Connection, host: str, server: str, migration: str, version: Version) -> str | None:
    """Return the store's key for the guest's original or copy, or None if the host does not have it."""
    sql = "SELECT server FROM versions WHERE host = ? AND server IN (?, ?) AND migration = ? AND version = ?"
    row = db.execute(sql, (host, server, server + ASIDE, migration, version)).fetchone()
    return None if row is None else str(row[0])


def _delete(db: sqlite3.Connection, host: str, key: str) -> None:
    for table in VERSIONED_TABLES:
        db.execute(f"DELETE FROM {table} WHERE host = ? AND server = ?", (host, key))


def _swap(db: sqlite3.Connection, host: str, server: str) -> None:
    """Switch the current version off and set it aside, and make the other one current."""
    db.execute("UPDATE guests SET power_state = ? WHERE host = ? AND server = ?", (states.SHUTDOWN, host, server))
    for table in VERSIONED_TABLES:
        for old, new in ((server, ""), (server + ASIDE, server), ("", server + ASIDE)):
            db.execute(f"UPDATE {table} SET server = ? WHERE host = ? AND server = ?", (new, host, old))
