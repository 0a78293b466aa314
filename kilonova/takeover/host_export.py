"""Converts a cell's compute services, nodes and PCI devices from Kilonova's schema to Nova's."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from kilonova.core import json
from kilonova.db.queries.hosts import COMPUTE
from kilonova.takeover import obstacles, records, releases
from kilonova.takeover.audit_import import USAGE_AUDIT
from kilonova.takeover.destination import Destination
from kilonova.takeover.problems import Obstacle
from kilonova.takeover.rows import Row
from kilonova.takeover.server_export import list_pci_requests
from kilonova.takeover.server_import import describe_placement
from kilonova.takeover.snapshot import Snapshot

_FREE: Final = {"status": "available", "instance_uuid": None, "request_id": None}
_UNSET: Final = dict.fromkeys(("created_at", "updated_at", "deleted_at"))


class HostExporter:
    """Writes the hosts of one cell. `claim` is called for each server between `write_hosts` and `write_devices`.

    Only a guest's domain says which PCI devices of its flavor it has. So these are known for the guests that have not
    changed since the import.
    """

    def __init__(self, source: Snapshot, destination: Destination, revision: str) -> None:
        self._source, self._destination, self._schema = source, destination, releases.CELL_SCHEMAS[revision]
        self._nodes = source.read("compute_nodes")
        facts = source.read(records.facts.name) if records.facts.name in source.tables else []
        kept = {row["name"].removeprefix(records.HOST_PREFIX): json.loads(row["value"]) for row in facts}
        self._kept = {node["host"]: kept[node["uuid"]] for node in self._nodes if node["uuid"] in kept}
        self._claimed: dict[tuple[str, str], Row] = {}

    @property
    def node_ids(self) -> dict[str, int]:
        """The id of each host's compute node."""
        return {node["host"]: node["id"] for node in self._nodes}

    def write_hosts(self) -> None:
        """Write services, nodes and usage audits. nova-compute reports a host's hardware again at its start."""
        versions = Counter(kept["version"] for kept in self._kept.values() if kept["version"])
        usual = max(versions, key=versions.__getitem__, default=0)
        oldest, newest = self._schema.oldest_service_version, self._schema.newest_service_version
        version = (
            usual if oldest <= usual <= newest else oldest
        )  # nova-compute does not start beside newer services only
        services = [row for row in self._source.read("services") if row["binary"] == COMPUTE and not row["deleted"]]
        self._destination.insert("services", [row | {"version": version} for row in services])
        service_ids = {row["host"]: row["id"] for row in services}
        reported = {"stats": "{}", "metrics": "[]", "numa_topology": None, "pci_stats": None, "mapped": 1}
        self._destination.insert(
            "compute_nodes", [row | reported | {"service_id": service_ids.get(row["host"])} for row in self._nodes]
        )
        audits = self._source.read("usage_audits")
        self._destination.insert(
            "task_log", [row | {"task_name": USAGE_AUDIT, "task_items": row["instances"]} for row in audits]
        )

    def claim(self, instance: Row, extra: Row, kept: Row) -> Iterator[Obstacle]:
        """Record the PCI devices of an existing server, and yield an obstacle for each request whose are unknown."""
        host, uuid = instance["host"], instance["uuid"]
        devices = self._kept.get(host, {}).get("pci_devices", [])
        slots = {vif["id"]: vif["profile"].get("pci_slot") for vif in instance["network_info"]}
        for request in list_pci_requests(instance, extra) if host else ():
            if request.requester:
                held = [row for row in devices if row["address"] == slots.get(request.requester)]
            else:
                held = [row for row in devices if (row["instance_uuid"], row["request_id"]) == (uuid, request.id)]
                held = held if kept.get("placed") == describe_placement(instance) else []
            if len(held) != request.count:
                problem = f"The databases do not say which PCI devices it has for {request.alias or request.requester}."
                yield Obstacle(obstacles.describe_server(instance), problem, obstacles.SHELVE)
            for row in held:
                self._claimed[host, row["address"]] = {
                    "status": "allocated",
                    "instance_uuid": uuid,
                    "request_id": request.id,
                }

    def write_devices(self) -> None:
        """Write the PCI devices that Nova knew. A device is unavailable if its parent or a child is allocated."""
        for node in self._nodes:
            host, rows = node["host"], self._kept.get(node["host"], {}).get("pci_devices", [])
            taken = {row["address"] for row in rows if (host, row["address"]) in self._claimed}
            parents = {row["parent_addr"] for row in rows if row["address"] in taken}
            converted = []
            for row in rows:
                is_blocked = row["address"] in parents or row["parent_addr"] in taken
                state = self._claimed.get(
                    (host, row["address"]), _FREE | ({"status": "unavailable"} if is_blocked else {})
                )
                converted.append(row | state | _UNSET | {"compute_node_id": node["id"]})
            self._destination.insert("pci_devices", converted)
