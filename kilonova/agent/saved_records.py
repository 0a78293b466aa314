"""The copies of its servers' records that an agent keeps in its state file (`bus.saved_records`)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Final

import msgspec

from kilonova.bus.guest_commands import CommandId, guest_destroy
from kilonova.bus.saved_records import HostStamp, SavedRecord, Stamp
from kilonova.core import clock
from kilonova.sql.local_store import LocalStore

SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS records (number INTEGER PRIMARY KEY AUTOINCREMENT, server TEXT NOT NULL,
    host TEXT NOT NULL, command TEXT NOT NULL, destroyed INTEGER NOT NULL, kept INTEGER NOT NULL,
    beat INTEGER NOT NULL, time TEXT NOT NULL, stamp BLOB NOT NULL, content BLOB NOT NULL, UNIQUE (server, host));
"""
RETENTION_DAYS: Final = 35
"""For how long a host keeps the record of a guest that has left it."""
_KEPT_DESTROYED: Final = 20_000
_CHUNK: Final = 500
_STAMPS: Final = "SELECT server, host, stamp FROM records"

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Stamp).decode


class SavedRecords:
    """The last record of each server on each host. Methods raise the errors of `sql.local_store`."""

    def __init__(self, file: LocalStore) -> None:
        self._file = file

    def get_stamp(self, server: str, host: str) -> tuple[Stamp | None, bool]:
        """Return the stamp of a server's record, if there is one, and whether its guest is kept for an operator."""
        with self._file.connection() as db:
            row = db.execute("SELECT stamp, kept FROM records WHERE server = ? AND host = ?", (server, host)).fetchone()
        return (None, False) if row is None else (_decode(row[0]), bool(row[1]))

    def get(self, server: str, host: str) -> SavedRecord:
        """Return a server's record."""
        sql = "SELECT stamp, content FROM records WHERE server = ? AND host = ?"
        with self._file.connection() as db:
            row = db.execute(sql, (server, host)).fetchone()
        return SavedRecord() if row is None else SavedRecord(_decode(row[0]), row[1])

    def store(self, ticket: CommandId, stamp: Stamp, command: str, beat: int) -> None:
        """Replace a server's record. command: the name of the command. beat: the number of the last heartbeat."""
        values = ticket.server, ticket.host, ticket.id, command == guest_destroy.name, beat, clock.utcnow().isoformat()
        with self._file.connection() as db:
            sql = "INSERT OR REPLACE INTO records VALUES (NULL, ?, ?, ?, ?, 0, ?, ?, ?, ?)"
            db.execute(sql, (*values, _encode(stamp), ticket.record))

    def delete(self, server: str, host: str) -> None:
        """Delete a server's record."""
        with self._file.connection() as db:
            db.execute("DELETE FROM records WHERE server = ? AND host = ?", (server, host))

    def set_kept(self, server: str, host: str, *, kept: bool) -> None:
        """Store whether a guest is kept for an operator."""
        with self._file.connection() as db:
            db.execute("UPDATE records SET kept = ? WHERE server = ? AND host = ?", (kept, server, host))

    def list_stamps(self, hosts: Collection[str] = (), servers: Sequence[str] = ()) -> list[HostStamp]:
        """Return the stamps of these hosts, or else those of these servers."""
        if hosts:
            wanted = set(hosts)
            return [each for each in self._select("") if each.host in wanted]
        chunks = (servers[start : start + _CHUNK] for start in range(0, len(servers), _CHUNK))
        return [
            each for some in chunks for each in self._select(f"WHERE server IN ({','.join('?' * len(some))})", some)
        ]

    def list_since(self, beat: int, limit: int) -> list[HostStamp]:
        """Return the newest stamps of the commands that ran after a heartbeat was sent, oldest first."""
        newest = "WHERE number > (SELECT max(number) FROM records) - ? AND beat >= ? ORDER BY number"
        return self._select(newest, (limit, beat))

    def prune(self, has_guest: Callable[[str, str], bool]) -> None:
        """Delete old records of guests that are gone. has_guest(host, server): may be wrong only by saying yes."""
        cutoff = clock.after(-RETENTION_DAYS * 86400).isoformat()
        sql = (
            "SELECT number, host, server FROM records WHERE time < ? OR destroyed AND number <="
            " (SELECT number FROM records WHERE destroyed ORDER BY number DESC LIMIT 1 OFFSET ?)"
        )
        with self._file.connection() as db:
            old = db.execute(sql, (cutoff, _KEPT_DESTROYED)).fetchall()
        gone = [(number,) for number, host, server in old if not has_guest(host, server)]
        with self._file.transaction() as db:
            db.executemany("DELETE FROM records WHERE number = ?", gone)

    def _select(self, condition: str, values: Sequence[object] = ()) -> list[HostStamp]:
        with self._file.connection() as db:
            rows = db.execute(f"{_STAMPS} {condition}", values).fetchall()
        return [HostStamp(server, host, _decode(stamp)) for server, host, stamp in rows]
