"""Reads all that Nova has stored about each server of a cell, in pages."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Final

import msgspec

import kilonova
from kilonova.core.data_classes import dataclass
from kilonova.takeover.problems import Report
from kilonova.takeover.rows import Row, group_by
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
_OF_DELETED_SERVERS: Final = ("instance_extra", "instance_system_metadata")  # Nova reads these although deleted
_encode = msgspec.msgpack.Encoder(enc_hook=str).encode


@dataclass(frozen=True, slots=True)
class NovaServer:
    """A server's rows in Nova's databases.

    rows: by table, without soft-deleted ones. They include its mapping and its request spec.
    ec2_ids: the numbers of the server and of its images in the EC2 metadata, by UUID.
    node_uuid: of its compute node, if that exists.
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
        return bool(self.instance["deleted"])

    def get_one(self, table: str) -> Row:
        """Return the newest row of a table that has one for each server; empty if it has none."""
        return self.rows[table][-1] if self.rows[table] else {}

    @property
    def fingerprint(self) -> str:
        """A hash that changes with any of the rows, and with the release that converts them."""
        data = _encode([kilonova.__version__, self.instance, self.rows, self.ec2_ids, self.node_uuid])
        return hashlib.blake2b(data, digest_size=16).hexdigest()


def iter_pages(api: Snapshot, cell: Snapshot, report: Report) -> Iterator[list[NovaServer]]:
    """Yield the servers of a cell in the order of their ids, and count the rows that are left out."""
    nodes = {
        (row["host"], row["hypervisor_hostname"]): row["uuid"]
        for row in cell.read("compute_nodes")
        if not row["deleted"]
    }
    for instances in cell.iter_pages("instances"):
        uuids, deleted = [row["uuid"] for row in instances], {row["uuid"] for row in instances if row["deleted"]}
        tables = {name: _read_current(cell, name, uuids, deleted, report) for name in SERVER_COLUMNS}
        tables["instance_actions_events"] = _read_events(cell, tables["instance_actions"], report)
        for name in ("instance_mappings", "request_specs"):
            tables[name] = group_by(api.read(name, "instance_uuid", uuids), "instance_uuid")
        numbers = _read_ec2_ids(cell, instances)
        yield [
            NovaServer(
                row,
                {name: by_server.get(row["uuid"], []) for name, by_server in tables.items()},
                {uuid: numbers[uuid] for uuid in (row["uuid"], *_list_images(row)) if uuid in numbers},
                nodes.get((row["host"], row["node"])),
            )
            for row in instances
        ]


def _read_current(
    cell: Snapshot, table: str, uuids: list[str], deleted: set[str], report: Report
) -> dict[str, list[Row]]:
    column, exempt = SERVER_COLUMNS[table], deleted if table in _OF_DELETED_SERVERS else ()
    rows = cell.read(table, column, uuids)
    current = [row for row in rows if not row.get("deleted") or row[column] in exempt]
    report.left_out[table, SOFT_DELETED] += len(rows) - len(current)
    return group_by(current, column)


def _read_events(cell: Snapshot, actions: dict[str, list[Row]], report: Report) -> dict[str, list[Row]]:
    servers = {row["id"]: server for server, rows in actions.items() for row in rows}
    events: dict[str, list[Row]] = {}
    for row in cell.read("instance_actions_events", "action_id", list(servers)):
        if row["deleted"]:
            report.left_out["instance_actions_events", SOFT_DELETED] += 1
        else:
            events.setdefault(servers[row["action_id"]], []).append(row)
    return events


def _list_images(instance: Row) -> list[str]:
    return [instance[name] for name in ("image_ref", "kernel_id", "ramdisk_id") if instance[name]]


def _read_ec2_ids(cell: Snapshot, instances: list[Row]) -> dict[str, int]:
    rows = cell.read("instance_id_mappings", "uuid", [row["uuid"] for row in instances])
    rows += cell.read("s3_images", "uuid", {image for row in instances for image in _list_images(row)})
    return {row["uuid"]: row["id"] for row in reversed(rows) if not row["deleted"]}  # Nova takes the first
