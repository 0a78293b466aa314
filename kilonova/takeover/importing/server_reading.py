"""Reads all that Nova has stored about the servers of a cell."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

import msgspec
import sqlalchemy as sa

import kilonova
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.db.queries.migrations import UNDER_WAY
from kilonova.takeover.problems import Report
from kilonova.takeover.rows import EPOCH, Row, group_by, is_current
from kilonova.takeover.snapshot import Snapshot

SERVER_COLUMNS: Final = dict.fromkeys(
    (
        "block_device_mapping", "instance_actions", "instance_extra", "instance_faults", "instance_info_caches",
        "instance_metadata", "instance_system_metadata", "migrations", "share_mapping", "virtual_interfaces",
    ),
    "instance_uuid",
) | {"tags": "resource_id"}  # fmt: skip
"""The tables whose rows belong to a server, with the column that has its UUID."""
SOFT_DELETED: Final = "they are soft-deleted, and Nova's API does not show them"
MARKER: Final = "they only mark the progress of `nova-manage`"
_OF_DELETED_SERVERS: Final = ("instance_extra", "instance_system_metadata")  # Nova reads these although deleted
_IN_API: Final = ("instance_mappings", "request_specs", "instance_group_member")
_SUMMARY: Final = ("id", "uuid", "deleted", "deleted_at", "updated_at")
_SETTLED_AFTER: Final = timedelta(hours=1)  # for which Nova may still write the events of a deletion
_encode = msgspec.msgpack.Encoder(enc_hook=str).encode


@dataclass(frozen=True, slots=True)
class NovaServer:
    """A server's rows in Nova's databases.

    rows: by table, without soft-deleted ones. They include its mapping, its request spec and its memberships.
    ec2_ids: the numbers of the server and of its images in the EC2 metadata, by UUID.
    node_uuid: of its host's compute node, if that exists.
    """

    instance: Row
    rows: dict[str, list[Row]]
    ec2_ids: dict[str, int]
    node_uuid: str | None

    @property
    def uuid(self) -> str:
        return str(self.instance["uuid"])

    @property
    def is_deleted(self) -> bool:
        return not is_current(self.instance)

    @property
    def changed_at(self) -> datetime:
        """When Nova has last written the server, one of its actions, or a migration that has not ended.

        Nova also writes an old migration when a request reads it.
        """
        moves = (row for row in self.rows["migrations"] if row["status"] in UNDER_WAY)
        rows = (self.instance, *self.rows["instance_actions"], *moves)
        times = (row.get(name) for row in rows for name in ("created_at", "updated_at", "deleted_at"))
        return max((time for time in times if type(time) is datetime), default=EPOCH)

    def get_one(self, table: str) -> Row:
        """Return the newest row of a table that has one for each server; empty if it has none."""
        return self.rows[table][-1] if self.rows[table] else {}

    def with_rows(self, **tables: list[Row]) -> NovaServer:
        """Return the server with other rows in some tables."""
        return replace(self, rows=self.rows | tables)

    def fingerprint(self, more: object) -> str:
        """Return a hash that changes with any of the rows, with `more`, and with the release that converts them."""
        return _hash([self.instance, self.rows, self.ec2_ids, self.node_uuid, more])


def _hash(value: object) -> str:
    return hashlib.blake2b(_encode([kilonova.__version__, value]), digest_size=16).hexdigest()


def iter_pages(cell: Snapshot, after: int = -1) -> Iterator[list[Row]]:
    """Yield a few columns of the servers with ids above `after`, in their order."""
    return cell.iter_pages("instances", _SUMMARY, after)


def summarize(instance: Row) -> Row:
    """Return the columns of a server that `iter_pages` yields."""
    return {name: instance[name] for name in _SUMMARY}


def fingerprint_settled(summary: Row) -> str | None:
    """Return the fingerprint of a server that was deleted so long ago that its other rows no longer change."""
    deleted_at = summary["deleted_at"] or summary["updated_at"] or EPOCH
    is_settled = (
        not is_current(summary) and type(deleted_at) is datetime and clock.utcnow() - deleted_at > _SETTLED_AFTER
    )
    return _hash(summary) if is_settled else None


def read(api: Snapshot, cell: Snapshot, uuids: list[str], find_node: Callable[[str], Row | None]) -> list[NovaServer]:
    """Return those of the servers that a cell has. find_node: returns the compute node of a host."""
    instances = cell.read("instances", "uuid", uuids)
    deleted = {row["uuid"] for row in instances if not is_current(row)}
    tables = {name: _read_current(cell, name, uuids, deleted) for name in SERVER_COLUMNS}
    tables["instance_actions_events"] = _read_events(cell, tables["instance_actions"])
    tables |= {name: group_by(api.read(name, "instance_uuid", uuids), "instance_uuid") for name in _IN_API}
    numbers = _read_ec2_ids(cell, instances)
    return [
        NovaServer(
            row,
            {name: by_server.get(row["uuid"], []) for name, by_server in tables.items()},
            {uuid: numbers[uuid] for uuid in (row["uuid"], *_list_images(row)) if uuid in numbers},
            (find_node(row["host"]) or {}).get("uuid"),
        )
        for row in instances
    ]


def _read_current(cell: Snapshot, table: str, uuids: list[str], deleted: set[str]) -> dict[str, list[Row]]:
    column, exempt = SERVER_COLUMNS[table], deleted if table in _OF_DELETED_SERVERS else ()
    return group_by(
        (row for row in cell.read(table, column, uuids) if is_current(row) or row[column] in exempt), column
    )


def _read_events(cell: Snapshot, actions: dict[str, list[Row]]) -> dict[str, list[Row]]:
    servers = {row["id"]: server for server, rows in actions.items() for row in rows}
    events: dict[str, list[Row]] = {}
    for row in filter(is_current, cell.read("instance_actions_events", "action_id", list(servers))):
        events.setdefault(servers[row["action_id"]], []).append(row)
    return events


def _list_images(instance: Row) -> list[str]:
    return [instance[name] for name in ("image_ref", "kernel_id", "ramdisk_id") if instance[name]]


def _read_ec2_ids(cell: Snapshot, instances: list[Row]) -> dict[str, int]:
    rows = cell.read("instance_id_mappings", "uuid", [row["uuid"] for row in instances])
    rows += cell.read("s3_images", "uuid", {image for row in instances for image in _list_images(row)})
    return {row["uuid"]: row["id"] for row in reversed(rows) if is_current(row)}  # Nova takes the first


def count_rows(cell: Snapshot, report: Report) -> None:
    """Count the history that is copied, and the soft-deleted rows that are not."""
    instances = cell.tables["instances"].c
    for name in (*SERVER_COLUMNS, "instance_actions_events"):
        columns = cell.tables[name].c
        if "deleted" not in columns:
            continue
        conditions = [columns.deleted != 0]
        if name in _OF_DELETED_SERVERS:
            conditions.append(columns.instance_uuid.in_(sa.select(instances.uuid).where(instances.deleted == 0)))
        report.left_out[name, SOFT_DELETED] += cell.count(name, *conditions)
        if name in ("instance_actions", "migrations"):
            report.copied[name.replace("_", " ")] += cell.count(name, columns.deleted == 0)
