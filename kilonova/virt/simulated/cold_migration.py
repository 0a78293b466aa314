"""Resize and cold migration of simulated guests (`virt.driver.ColdMigration`).

If one host has both the original guest and its resized copy, the inactive one is stored under the server's id plus the
suffix ASIDE. So it still counts in the host's usage, and keeps its CPUs and devices.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from kilonova.bus.guest import GuestSpec, Role, Version, format_mark
from kilonova.core import states
from kilonova.virt.driver import GuestNotFound
from kilonova.virt.simulated.store import ASIDE, VERSIONED_TABLES, Guest, GuestStore

_MARK: Final = "INSERT OR REPLACE INTO versions VALUES (?, ?, ?, ?)"


def pack(store: GuestStore, guest: Guest, migration: str) -> dict[str, Any]:
    """Mark a simulated guest as the source of a cold migration, and return the data for the destination.

    That data is the guest's boot count, which stands in for the content of its disks.
    """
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
    """Make one `version` of a resized guest, the original or the copy, the active one. Raises GuestNotFound."""
    with store.file.transaction() as db:
        key = _find_key(db, host, server, migration, version)
        if key is None and version == "original":
            key = _find_key(db, host, server, migration, "kept")
        if key == server + ASIDE:
            _swap(db, host, server)
    if key is None:
        raise GuestNotFound(server=server, host=host)


def get_mark(store: GuestStore, host: str, server: str) -> str:
    """Return the mark of the host's active guest; empty if it has none."""
    sql = "SELECT migration, version FROM versions WHERE host = ? AND server = ?"
    with store.file.connection() as db:
        row = db.execute(sql, (host, server)).fetchone()
    return "" if row is None else format_mark(*row)


def keep_original(store: GuestStore, host: str, server: str, migration: str) -> None:
    """Mark the active original as kept, so that no `discard` deletes it."""
    with store.file.transaction() as db:
        if _find_key(db, host, server, migration, "original") == server:
            db.execute(_MARK, (host, server, migration, "kept"))


def discard(store: GuestStore, host: str, server: str, migration: str, version: Version) -> None:
    """Delete one `version` of a resized guest (original or copy), and activate the other if it is on this host."""
    with store.file.transaction() as db:
        key = _find_key(db, host, server, migration, version)
        if key is not None:
            _delete(db, host, key)
        if key == server:
            _swap(db, host, server)


def _find_key(db: sqlite3.Connection, host: str, server: str, migration: str, version: Role) -> str | None:
    """Return the key under which a resized guest's original or copy is stored; None if the host lacks it."""
    sql = "SELECT server FROM versions WHERE host = ? AND server IN (?, ?) AND migration = ? AND version = ?"
    row = db.execute(sql, (host, server, server + ASIDE, migration, version)).fetchone()
    return None if row is None else str(row[0])


def _delete(db: sqlite3.Connection, host: str, key: str) -> None:
    for table in VERSIONED_TABLES:
        db.execute(f"DELETE FROM {table} WHERE host = ? AND server = ?", (host, key))


def _swap(db: sqlite3.Connection, host: str, server: str) -> None:
    """Swap a resized guest's original and copy: power off the active one, and activate the other."""
    db.execute("UPDATE guests SET power_state = ? WHERE host = ? AND server = ?", (states.SHUTDOWN, host, server))
    for table in VERSIONED_TABLES:
        for old, new in ((server, ""), (server + ASIDE, server), ("", server + ASIDE)):
            db.execute(f"UPDATE {table} SET server = ? WHERE host = ? AND server = ?", (new, host, old))
