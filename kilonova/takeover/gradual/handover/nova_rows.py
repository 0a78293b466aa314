"""Replaces the rows of some servers in Nova's live databases. Nothing else of Kilonova writes these."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import clock, json, states
from kilonova.disk_images import files
from kilonova.sql import external_database
from kilonova.takeover import snapshot
from kilonova.takeover.exporting.destination import Destination
from kilonova.takeover.importing.server_reading import SERVER_COLUMNS
from kilonova.takeover.problems import Report, TakeoverRefused
from kilonova.takeover.rows import Row, is_current, without_id
from kilonova.takeover.snapshot import Snapshot

Tables = dict[str, list[Row]]

_ACTIONS: Final = "instance_actions"
_ARCHIVED: Final = "shadow_instances"
_EVENTS: Final = "instance_actions_events"
_WITH_VISIBLE_IDS: Final = (_ACTIONS, _EVENTS, "instance_faults", "migrations", "share_mapping")
_API_TABLES: Final = ("instance_mappings", "request_specs", "instance_group_member")


class NovaRows:
    """A transaction that writes a database of Nova. old: the rows that it replaces, by table."""

    def __init__(self, database: Snapshot, report: Report) -> None:
        self.database, self.destination = database, Destination(database.connection, database.tables, report)
        self.old: Tables = {}

    @classmethod
    @contextmanager
    def open(cls, url: str, report: Report, *, is_api: bool) -> Iterator[NovaRows]:
        """Yield a transaction that is rolled back unless the caller commits it. Raises as `snapshot.open_nova`."""
        with external_database.open_for_writing(url) as connection:
            yield cls(snapshot.describe_nova(connection, is_api=is_api, describe=snapshot.describe_columns), report)

    def read_api(self, uuids: Collection[str]) -> None:
        """Read the rows of servers in the API database."""
        self.old = {name: self.database.read(name, "instance_uuid", uuids) for name in _API_TABLES}

    def read_cell(self, uuids: Collection[str], node: int | None) -> None:
        """Read the rows of servers in a cell, and the PCI devices of a node."""
        read = self.database.read
        self.old = {
            name: read(name, column, uuids) for name, column in ({"instances": "uuid"} | SERVER_COLUMNS).items()
        }
        self.old[_EVENTS] = read(_EVENTS, "action_id", [row["id"] for row in self.old[_ACTIONS]])
        self.old["pci_devices"] = read("pci_devices", "compute_node_id", [node] if node else [])

    def read_archived(self, instances: Collection[Row]) -> None:
        """Read the archived rows of servers that will exist again. Nova could not archive those a second time."""
        tables = snapshot.describe_columns(self.database.connection, [_ARCHIVED])
        self.database = replace(self.database, tables={**self.database.tables, **tables})
        uuids = {row["id"]: row["uuid"] for row in instances}
        self.old[_ARCHIVED] = [r for r in self.database.read(_ARCHIVED, "id", uuids) if r["uuid"] == uuids[r["id"]]]

    def check(self, new: Tables) -> None:
        """Report what a write would convert or refuse, as far as that is known without one."""
        for name, rows in new.items():
            self.destination.convert(name, rows)

    def write_api(self, new: Tables, archived: Collection[str]) -> None:
        """Replace the rows of the servers in `new`. archived: those that Kilonova has deleted, and no longer has."""
        for name in _API_TABLES:
            self._delete(name, "instance_uuid", [row["instance_uuid"] for row in new["instance_mappings"]])
            self.destination.insert(name, [without_id(row) for row in new[name]])
        self._update("instance_mappings", "instance_uuid", archived, {"queued_for_delete": True})

    def write_cell(self, new: Tables, archived: Mapping[str, datetime], moved: Collection[str]) -> None:
        """Replace the rows of the servers in `new`, and of PCI devices. moved: the servers that another cell has."""
        replaced = {row["uuid"] for row in new.get("instances", ())}.union(moved)
        actions = [row["id"] for row in self.old[_ACTIONS] if row["instance_uuid"] in replaced]
        self._delete(_EVENTS, "action_id", actions)
        for name, column in SERVER_COLUMNS.items():
            self._delete(name, column, replaced)
        self._delete("instances", "uuid", moved)
        self._delete(_ARCHIVED, "uuid", replaced)
        self._delete("pci_devices", "id", [row["id"] for row in self.old["pci_devices"]])
        self._mark_deleted(archived)
        known = {row["uuid"] for row in self.old["instances"]}
        self.destination.insert("instances", [row for row in new.get("instances", ()) if row["uuid"] not in known])
        for row, _ in self.destination.convert(
            "instances", [r for r in new.get("instances", ()) if r["uuid"] in known]
        ):
            self._update("instances", "uuid", [row["uuid"]], row)
        changes = {"virtual_interfaces": self._without_taken, "migrations": self._keep_completed}
        for name in (name for name in new if name not in ("instances", _EVENTS)):
            self._insert(name, changes[name](new[name]) if name in changes else new[name])
        keys = self._map_actions(new.get(_ACTIONS, []), replaced)
        self._insert(_EVENTS, [row | {"action_id": keys[row["action_id"]]} for row in new.get(_EVENTS, ()) if keys])

    def _insert(self, name: str, rows: list[Row]) -> None:
        """Insert rows. Only those that Nova has had keep their ids, since Kilonova's are outside of its range."""
        kept = {row["id"] for row in self.old[name]} if name in _WITH_VISIBLE_IDS else set()
        self.destination.insert(name, [row for row in rows if row.get("id") in kept])
        self.destination.insert(name, [without_id(row) for row in rows if row.get("id") not in kept])

    def _map_actions(self, rows: list[Row], servers: Collection[str]) -> dict[int, int]:
        """Return Nova's id of each action, or nothing if it has refused one. It has numbered them in their order."""
        kept = {row["id"] for row in self.old[_ACTIONS]} & {row["id"] for row in rows}
        added = [row["id"] for row in self.database.read(_ACTIONS, "instance_uuid", servers) if row["id"] not in kept]
        ours = [row["id"] for row in rows if row["id"] not in kept]
        return {key: key for key in kept} | dict(zip(ours, added, strict=True)) if len(ours) == len(added) else {}

    def _without_taken(self, rows: list[Row]) -> list[Row]:
        """Leave out the ports that the outdated rows of another server of Kilonova still have."""
        taken = self.database.read("virtual_interfaces", "address", [row["address"] for row in rows])
        return [row for row in rows if all(row["address"] != other["address"] for other in filter(is_current, taken))]

    def _keep_completed(self, rows: list[Row]) -> list[Row]:
        """Keep the evacuations that their source has completed since. At its next start, it would delete the guest."""
        completed = {row["id"] for row in self.old["migrations"] if row["status"] == "completed"}
        return [row | {"status": "completed"} if row["id"] in completed else row for row in rows]

    def _mark_deleted(self, uuids: Mapping[str, datetime]) -> None:
        now = clock.utcnow()
        for name in SERVER_COLUMNS.keys() - {"tags", "share_mapping", _ACTIONS}:
            rows = (row for row in self.old[name] if row["instance_uuid"] in uuids and is_current(row))
            deleted = {"deleted": self.database.tables[name].c.id, "deleted_at": now}
            self._update(name, "id", [row["id"] for row in rows], deleted)
        for name in ("tags", "share_mapping"):
            self._delete(name, SERVER_COLUMNS[name], uuids)
        ended = {"vm_state": states.DELETED, "task_state": None, "deleted": self.database.tables["instances"].c.id}
        for uuid, time in uuids.items():
            times = {"deleted_at": time, "terminated_at": time, "updated_at": now}
            self._update("instances", "uuid", [uuid], ended | times | {"cleaned": 1})

    def _delete(self, name: str, column: str, values: Collection[Any]) -> None:
        """Delete rows by their keys, so that MariaDB locks no range in which Nova inserts."""
        table = self.database.tables[name]
        if name == "tags":
            self._execute(table.delete(), table.c[column], {row[column] for row in self.old[name]}.intersection(values))
        else:
            wanted = set(values)
            self._execute(table.delete(), table.c.id, [row["id"] for row in self.old[name] if row[column] in wanted])

    def _update(self, name: str, column: str, values: Collection[Any], changes: Mapping[str, Any]) -> None:
        table = self.database.tables[name]
        self._execute(table.update().values(dict(changes)), table.c[column], values)

    def _execute(self, statement: Any, column: sa.ColumnElement[Any], values: Collection[Any]) -> None:
        if values:
            with external_database.translate_errors(self.database.connection.engine.url):
                self.database.connection.execute(statement.where(column.in_(sorted(values))))


def save_backup(directory: Path, name: str, *databases: NovaRows) -> Path:
    """Write the rows that will be replaced to a new file that only its owner can read. Raises TakeoverRefused."""
    path = directory / f"{name.replace(os.sep, '_')}-{clock.utcnow():%Y%m%dT%H%M%S.%f}.json"
    try:
        directory.mkdir(0o700, parents=True, exist_ok=True)
        with files.create_atomically(path) as partial:
            partial.touch()
            partial.chmod(0o600)
            partial.write_bytes(json.dumps({rows.database.name: rows.old for rows in databases}))
    except OSError as error:
        reason = f"Nova's rows cannot be saved in [takeover] backup_directory, {directory}: {error.strerror}."
        raise TakeoverRefused(reason=reason) from error
    return path
