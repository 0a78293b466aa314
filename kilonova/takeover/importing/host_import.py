"""Chooses the compute services and nodes of a cell that an import copies, and converts them."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

import msgspec

from kilonova.core import ids
from kilonova.db import cell_schema
from kilonova.db.queries.hosts import COMPUTE
from kilonova.sql.connection import Connection
from kilonova.takeover import obstacle_kinds, records, releases
from kilonova.takeover.importing import repairs
from kilonova.takeover.importing.settings_import import NAMESPACE, Tables, convert_rows, read_current
from kilonova.takeover.problems import Report
from kilonova.takeover.rows import EPOCH, Row, group_by
from kilonova.takeover.snapshot import Snapshot

LIBVIRT: Final = "QEMU"
_DRIVERS: Final = (LIBVIRT, "fake")


class CellHosts:
    """The hosts of one cell. Raises TakeoverRefused for a service of a newer release.

    set_aside: the hosts that the operator has named.
    reported: the UUID in each host's file `compute_id`, if it is known.

    nodes: the compute node of each host that Kilonova can run.
    unserved: the nodes of each host with another hypervisor.
    """

    def __init__(self, cell: Snapshot, set_aside: Collection[str], reported: Mapping[str, str], report: Report) -> None:
        self._cell, self._set_aside, self._report = cell, set_aside, report
        services = read_current(cell, "services", report)
        self.services = {row["host"]: row for row in services if row["binary"] == COMPUTE and row["host"]}
        others = len(services) - len(self.services)
        report.left_out["services", "Kilonova's own services register themselves"] += others
        for service in services:
            releases.require_service_version(cell.revision, service["host"], service["version"] or 0)
        self.nodes: dict[str, Row] = {}
        self.unserved: dict[str, list[Row]] = {}
        for host, rows in group_by(_read_nodes(cell, services, report), "host").items():
            self._choose(host, rows, reported.get(host))
        self._by_lower_name = {host.lower(): node for host, node in self.nodes.items()}
        report.copied["hosts"] += len(self.nodes)

    def _choose(self, host: str, rows: list[Row], reported: str | None) -> None:
        rows.sort(key=lambda row: (row["uuid"] == reported, row["updated_at"] or row["created_at"] or EPOCH, row["id"]))
        kind = repairs.FORMER_NODE
        if host in self.services and rows[-1]["hypervisor_type"] in _DRIVERS:
            self.nodes[host] = rows.pop()
        elif host in self.services:
            self.unserved[host], kind = rows, repairs.OTHER_NODE
            if not self.is_set_aside(host):
                problem = f"Its hypervisor is {rows[-1]['hypervisor_type']}, and Kilonova has only a driver for QEMU."
                self._report.obstacles.append(obstacle_kinds.HYPERVISOR.of(f"host {host}", problem))
        for row in rows:
            subject = f"compute node {row['uuid']} ({row['hypervisor_hostname']})"
            self._report.repairs.append(kind.of(subject, seen_in=f"hypervisor {row['uuid']}"))

    def find_node(self, host: str | None) -> Row | None:
        """Return a host's compute node. Nova's databases ignore the case of names."""
        return self.nodes.get(host or "") or self._by_lower_name.get((host or "").lower())

    def is_set_aside(self, host: str | None) -> bool:
        """Return whether the operator has named a host."""
        return host in self._set_aside

    def convert(self) -> Tables:
        """Return the rows of Kilonova's tables."""
        return {
            "services": convert_rows(cell_schema.services, self.services.values(), _convert_service, self._report),
            "compute_nodes": convert_rows(cell_schema.compute_nodes, self.nodes.values(), _convert_node, self._report),
        }

    def keep(self, connection: Connection, only: str | None = None) -> None:
        """Store what only an export needs, of all hosts or of one."""
        devices = group_by(read_current(self._cell, "pci_devices", Report()), "compute_node_id")
        for host, node in (entry for entry in self.nodes.items() if only in (None, entry[0])):
            kept = {"version": self.services[host]["version"], "pci_devices": devices.get(node["id"], [])}
            records.write_fact(connection, f"{records.HOST_PREFIX}{node['uuid']}", msgspec.to_builtins(kept))
        unserved = [row for rows in self.unserved.values() for row in rows]
        records.write_fact(connection, records.UNSERVED_NODES, msgspec.to_builtins(unserved))


def _read_nodes(cell: Snapshot, services: list[Row], report: Report) -> list[Row]:
    """Return the compute nodes. Before Kilo, one had the id of its service in place of the name of its host."""
    hosts = {row["id"]: row["host"] for row in services}
    return [
        row
        | {
            "host": row["host"] or hosts.get(row["service_id"]),
            "uuid": row["uuid"] or ids.derived_uuid(NAMESPACE, f"node {row['id']}"),
            "hypervisor_hostname": row["hypervisor_hostname"] or row["host"],
        }
        for row in read_current(cell, "compute_nodes", report)
    ]


def _convert_service(row: Row) -> Row:
    return {"uuid": row["uuid"] or ids.derived_uuid(NAMESPACE, row["host"]), "topic": row["topic"] or "compute"}


def _convert_node(row: Row) -> Row:
    # The agent reports the hardware again when it adopts the host.
    ratios = {name: row[name] or 1.0 for name in row if name.endswith("_allocation_ratio")}
    reported = {"stats": "{}", "metrics": "[]", "numa_topology": None, "pci_stats": None}
    return (
        ratios
        | reported
        | {"cpu_info": row["cpu_info"] or "{}", "supported_instances": row["supported_instances"] or "[]"}
    )
