"""Persistent storage of simulated guests: one SQLite file for all hosts of a process.

The file outlives the agent, as real guests outlive a compute service. This module must not depend on commands or the
control plane.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

import msgspec

from kilonova.bus.guest import GuestSpec
from kilonova.core import clock, states
from kilonova.core.data_classes import dataclass
from kilonova.sql.local_store import LocalStore
from kilonova.virt.host import DedicatedResources, Usage

FORMAT = 1  # of guests.db; raise it with a change that earlier releases would misread
# `guests` has row ids, because without them each comparison of keys would read a large row. Older files lack them.
_SCHEMA = """
CREATE TABLE IF NOT EXISTS guests (
    server TEXT NOT NULL, host TEXT NOT NULL, power_state INTEGER NOT NULL, boots INTEGER NOT NULL,
    vcpus INTEGER NOT NULL, memory_mb INTEGER NOT NULL, disk_gb INTEGER NOT NULL, started_at TEXT NOT NULL,
    spec BLOB NOT NULL, PRIMARY KEY (server, host));
CREATE INDEX IF NOT EXISTS guests_usage ON guests (host, server, power_state, vcpus, memory_mb, disk_gb);
DROP INDEX IF EXISTS guests_host;
CREATE TABLE IF NOT EXISTS first_start (one INTEGER PRIMARY KEY, moment TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS held (
    host TEXT NOT NULL, server TEXT NOT NULL, numa_topology TEXT NOT NULL, pci_devices TEXT NOT NULL,
    PRIMARY KEY (host, server)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS kept_disks (
    host TEXT NOT NULL, server TEXT NOT NULL, boots INTEGER NOT NULL, PRIMARY KEY (host, server)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS rescues (
    host TEXT NOT NULL, server TEXT NOT NULL, image TEXT NOT NULL, PRIMARY KEY (host, server)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS versions (
    host TEXT NOT NULL, server TEXT NOT NULL, migration TEXT NOT NULL, version TEXT NOT NULL,
    PRIMARY KEY (host, server)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS mounts (
    host TEXT NOT NULL, server TEXT NOT NULL, share TEXT NOT NULL, PRIMARY KEY (host, server, share)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS cached_images (
    host TEXT NOT NULL, image TEXT NOT NULL, PRIMARY KEY (host, image)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS console_lines (
    number INTEGER PRIMARY KEY AUTOINCREMENT, host TEXT NOT NULL, server TEXT NOT NULL, line TEXT NOT NULL);
CREATE INDEX IF NOT EXISTS console_lines_server ON console_lines (server, host);
CREATE TABLE IF NOT EXISTS live_migrations (
    host TEXT NOT NULL, server TEXT NOT NULL, record BLOB NOT NULL, PRIMARY KEY (host, server)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS incidents (
    number INTEGER PRIMARY KEY AUTOINCREMENT, server TEXT NOT NULL, power_state INTEGER NOT NULL, reason TEXT NOT NULL);
"""
ASIDE = " aside"
VERSIONED_TABLES = ("guests", "held", "mounts", "console_lines", "versions")
"""For `cold_migration`: the id suffix of a guest's inactive version, and the tables that hold its rows."""
_COLUMNS = "server, host, power_state, boots, started_at, spec"
_USAGE = "SELECT host, count(*), sum(vcpus), sum(memory_mb), sum(disk_gb) FROM guests"
_PUT = "INSERT OR REPLACE INTO guests VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)"
_UPDATE = "UPDATE guests SET power_state = ?, boots = ?, started_at = ?, spec = ? WHERE server = ? AND host = ?"
_HOLD = "INSERT OR REPLACE INTO held VALUES (?, ?, ?, ?)"
_HELD = "SELECT host, server, spec FROM held JOIN guests USING (host, server)"
_CHUNK = 500  # names in one IN list, well below SQLite's limit of variables

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(GuestSpec).decode


@dataclass(frozen=True, slots=True)
class Guest:
    """A simulated guest on a host. boots: how often it has started. started_at: the time of its last start."""

    host: str
    spec: GuestSpec
    power_state: int
    boots: int
    started_at: str


@dataclass(frozen=True, slots=True)
class Incident:
    """An unrequested power state change of a simulated guest, such as a crash, with a human-readable reason."""

    server: str
    power_state: int
    reason: str


class GuestStore:
    """The SQLite database of simulated guests. Methods raise the errors of `sql.local_store`.

    created_at: when the file was created, in ISO 8601.
    """

    def __init__(self, path: str, synchronous: str = "normal") -> None:
        self._file = LocalStore(path, _SCHEMA, synchronous, version=FORMAT)
        with self._file.connection() as db:
            db.execute("INSERT OR IGNORE INTO first_start VALUES (1, ?)", (clock.iso_z(clock.utcnow()),))
            self.created_at: str = db.execute("SELECT moment FROM first_start").fetchone()[0]

    @property
    def file(self) -> LocalStore:
        """The underlying SQLite file, for modules that run their own queries on it."""
        return self._file

    def get(self, host: str, server: str) -> Guest | None:
        """Return a server's guest on a host, or None."""
        sql = f"SELECT {_COLUMNS} FROM guests WHERE server = ? AND host = ?"
        with self._file.connection() as db:
            row = db.execute(sql, (server, host)).fetchone()
        return None if row is None else _to_guest(row)

    def list_guests(self, host: str) -> list[Guest]:
        """Return the guests of a host, ordered by id."""
        sql = f"SELECT {_COLUMNS} FROM guests WHERE host = ? ORDER BY server"
        with self._file.connection() as db:
            rows = db.execute(sql, (host,)).fetchall()
        return [_to_guest(row) for row in rows if not row[0].endswith(ASIDE)]

    def put(self, guest: Guest, rescue: str | None = None) -> None:
        """Store a starting guest, replacing any previous one. rescue: the id of its rescue image, if any."""
        spec = guest.spec
        row = (
            spec.uuid,
            guest.host,
            guest.power_state,
            guest.boots,
            spec.vcpus,
            spec.memory_mb,
            compute_disk_gb(spec),
            guest.started_at,
            _encode(spec),
        )
        with self._file.transaction() as db:
            for table in ("held", "kept_disks", "rescues", "console_lines"):
                db.execute(f"DELETE FROM {table} WHERE host = ? AND server = ?", (guest.host, spec.uuid))
            db.execute(_PUT, row)
            if DedicatedResources.from_spec(spec.uuid, spec):
                db.execute(_HOLD, _to_held_row(guest))
            if rescue is not None:
                db.execute("INSERT INTO rescues VALUES (?, ?, ?)", (guest.host, spec.uuid, rescue))

    def update(self, guest: Guest) -> None:
        """Update a guest's power state, boot count, start time and spec."""
        with self._file.connection() as db:
            db.execute(_UPDATE, _to_update_values(guest))

    def update_ports(self, guest: Guest) -> None:
        """Update a guest whose ports have changed, and with them its PCI functions."""
        with self._file.transaction() as db:
            db.execute(_UPDATE, _to_update_values(guest))
            if DedicatedResources.from_spec(guest.spec.uuid, guest.spec):
                db.execute(_HOLD, _to_held_row(guest))

    def remove(self, host: str, server: str, *, keep_disks: bool) -> None:
        """Delete a simulated guest.

        keep_disks: preserve the guest's boot count, which stands in for the content of its disks.
        """
        key = (host, server)
        with self._file.transaction() as db:
            row = db.execute("SELECT boots FROM guests WHERE host = ? AND server = ?", key).fetchone()
            tables = ("held", "rescues", "mounts", "console_lines", "live_migrations", "guests")
            for table in tables if keep_disks else (*tables, "kept_disks", "versions"):
                other = server if keep_disks else server + ASIDE
                db.execute(f"DELETE FROM {table} WHERE host = ? AND server IN (?, ?)", (*key, other))
            if keep_disks and row is not None:
                db.execute("INSERT OR REPLACE INTO kept_disks VALUES (?, ?, ?)", (*key, row[0]))

    def get_preserved_boot_count(self, host: str, server: str) -> int:
        """Return the boot count on the preserved disks of a removed guest, or 0 if there are none."""
        with self._file.connection() as db:
            sql = "SELECT boots FROM kept_disks WHERE host = ? AND server = ?"
            row = db.execute(sql, (host, server)).fetchone()
        return 0 if row is None else int(row[0])

    def get_highest_boot_count(self, server: str) -> int:
        """Return the highest boot count of a server's guests on all hosts, or 0 if it has none."""
        with self._file.connection() as db:
            return int(db.execute("SELECT max(boots) FROM guests WHERE server = ?", (server,)).fetchone()[0] or 0)

    def get_rescue_image(self, host: str, server: str) -> str | None:
        """Return the id of a guest's rescue image, or None if it is not in rescue."""
        with self._file.connection() as db:
            row = db.execute("SELECT image FROM rescues WHERE host = ? AND server = ?", (host, server)).fetchone()
        return None if row is None else str(row[0])

    def append_console_line(self, host: str, server: str, line: str) -> None:
        """Append a line to a guest's console log."""
        with self._file.connection() as db:
            db.execute("INSERT INTO console_lines (host, server, line) VALUES (?, ?, ?)", (host, server, line))

    def list_console_lines(self, host: str, server: str) -> list[str]:
        """Return the lines appended to a guest's console log since its start, oldest first."""
        sql = "SELECT line FROM console_lines WHERE host = ? AND server = ? ORDER BY number"
        with self._file.connection() as db:
            return [row[0] for row in db.execute(sql, (host, server))]

    def mount(self, host: str, server: str, share: str) -> None:
        """Record that a share is mounted for a guest, which need not exist yet."""
        with self._file.connection() as db:
            db.execute("INSERT OR IGNORE INTO mounts VALUES (?, ?, ?)", (host, server, share))

    def unmount(self, host: str, server: str, share: str) -> None:
        """Delete the record that a share is mounted for a guest."""
        with self._file.connection() as db:
            db.execute("DELETE FROM mounts WHERE host = ? AND server = ? AND share = ?", (host, server, share))

    def list_mounted_shares(self, host: str, server: str) -> set[str]:
        """Return the shares that are mounted for a guest."""
        with self._file.connection() as db:
            sql = "SELECT share FROM mounts WHERE host = ? AND server = ?"
            return {row[0] for row in db.execute(sql, (host, server))}

    def add_image(self, host: str, image: str) -> None:
        """Add an image to a host's cache, unless it is cached already."""
        with self._file.connection() as db:
            db.execute("INSERT OR IGNORE INTO cached_images VALUES (?, ?)", (host, image))

    def list_images(self, host: str) -> list[str]:
        """Return the images in the cache of a host."""
        with self._file.connection() as db:
            return [row[0] for row in db.execute("SELECT image FROM cached_images WHERE host = ?", (host,))]

    def get_migrations(self, host: str) -> dict[str, bytes]:
        """Return the records of the last live migration of a host's guests, by server."""
        with self._file.connection() as db:
            return dict(db.execute("SELECT server, record FROM live_migrations WHERE host = ?", (host,)))

    def set_migration(self, host: str, server: str, record: bytes | None) -> None:
        """Replace the record of a guest's live migration. None deletes it."""
        with self._file.connection() as db:
            if record is None:
                db.execute("DELETE FROM live_migrations WHERE host = ? AND server = ?", (host, server))
            else:
                db.execute("INSERT OR REPLACE INTO live_migrations VALUES (?, ?, ?)", (host, server, record))

    def find_hosts(self, server: str) -> list[str]:
        """Return the hosts with a guest of this server."""
        with self._file.connection() as db:
            return [row[0] for row in db.execute("SELECT host FROM guests WHERE server = ?", (server,))]

    # -- incidents: another process queues them, and the driver applies them

    def add_incident(self, incident: Incident) -> None:
        """Queue an incident, such as a crash of a guest, for the driver to apply."""
        with self._file.connection() as db:
            sql = "INSERT INTO incidents (server, power_state, reason) VALUES (?, ?, ?)"
            db.execute(sql, (incident.server, incident.power_state, incident.reason))

    def list_incidents(self) -> list[tuple[int, Incident]]:
        """List the queued incidents, such as guest crashes, with their sequence numbers, oldest first."""
        with self._file.connection() as db:
            rows = db.execute("SELECT number, server, power_state, reason FROM incidents ORDER BY number").fetchall()
        return [(row[0], Incident(*row[1:])) for row in rows]

    def remove_incident(self, number: int) -> None:
        """Remove an incident, such as a guest crash, from the queue after the driver has simulated it."""
        with self._file.connection() as db:
            db.execute("DELETE FROM incidents WHERE number = ?", (number,))

    def held(self, hosts: Iterable[str]) -> dict[str, list[DedicatedResources]]:
        """Return the CPUs, memory pages and devices dedicated to each guest, by host and ordered by server."""
        by_host: dict[str, list[DedicatedResources]] = {}
        for chunk in _chunks(list(hosts)):
            sql = f"{_HELD} WHERE host IN ({','.join('?' * len(chunk))}) ORDER BY host, server"
            with self._file.connection() as db:
                rows = db.execute(sql, chunk).fetchall()
            for host, server, spec in rows:
                if held := DedicatedResources.from_spec(server, _decode(spec)):
                    by_host.setdefault(host, []).append(held)
        return by_host

    def get_usage(self, hosts: Iterable[str]) -> dict[str, Usage]:
        """Return the resources that guests use on each of these hosts. Omits hosts without guests."""
        by_host: dict[str, Usage] = {}
        for chunk in _chunks(list(hosts)):
            sql = f"{_USAGE} WHERE host IN ({','.join('?' * len(chunk))}) GROUP BY host"
            with self._file.connection() as db:
                rows = db.execute(sql, chunk).fetchall()
            by_host.update((row[0], Usage(*row[1:])) for row in rows)
        return by_host

    def count_running_vcpus(self) -> dict[str, int]:
        """Return the number of vCPUs of the running guests, by host. Omits hosts without any."""
        sql = "SELECT host, sum(vcpus) FROM guests WHERE power_state = ? GROUP BY host"
        with self._file.connection() as db:
            return dict(db.execute(sql, (states.RUNNING,)))

    def close(self) -> None:
        """Close the SQLite file of the simulated guests."""
        self._file.close()


def compute_disk_gb(spec: GuestSpec) -> int:
    """Return a guest's local disk size in GiB: root, ephemeral, and swap rounded up."""
    return spec.root_gb + spec.ephemeral_gb + -(-spec.swap_mb // 1024)


def _to_guest(row: tuple[Any, ...]) -> Guest:
    _, host, power_state, boots, started_at, spec = row
    return Guest(host, _decode(spec), power_state, boots, started_at)


def _to_update_values(guest: Guest) -> tuple[Any, ...]:
    return guest.power_state, guest.boots, guest.started_at, _encode(guest.spec), guest.spec.uuid, guest.host


def _to_held_row(guest: Guest) -> tuple[str, ...]:
    """Return the row that marks a guest as having dedicated resources. Only earlier releases read its last columns."""
    return guest.host, guest.spec.uuid, guest.spec.numa_topology, ",".join(guest.spec.pci_devices)


def _chunks(names: list[str]) -> Iterator[list[str]]:
    for start in range(0, len(names), _CHUNK):
        yield names[start : start + _CHUNK]
