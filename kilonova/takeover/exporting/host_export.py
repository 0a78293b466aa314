"""Converts a cell's compute services, nodes and PCI devices from Kilonova's schema to Nova's."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from datetime import datetime
from itertools import count
from typing import Final

from kilonova.core import ids, json
from kilonova.core.pci import held_devices
from kilonova.core.pci.held_devices import HeldDevice
from kilonova.core.pci.requests import PciRequest
from kilonova.db.queries.hosts import COMPUTE
from kilonova.takeover import obstacles, records, releases
from kilonova.takeover.exporting.destination import SUBJECT, Destination
from kilonova.takeover.exporting.server_export import list_pci_requests
from kilonova.takeover.importing.audit_import import USAGE_AUDIT
from kilonova.takeover.importing.server_import import describe_placement
from kilonova.takeover.problems import Obstacle
from kilonova.takeover.rows import Row, without_id
from kilonova.takeover.snapshot import Snapshot

_FREE: Final = {"status": "available", "instance_uuid": None, "request_id": None}
_UNSET: Final = dict.fromkeys(("created_at", "updated_at", "deleted_at"))
_MATCHED: Final = ("vendor_id", "product_id", "dev_type")
_LET_AGENT_REPORT: Final = (
    "Let an agent of this release run on its host for a minute, so that it reports them. If the host is gone, shelve"
    " and offload the server."
)


class HostExporter:
    """Writes the hosts of one cell. `claim` is called for each server between `write_hosts` and `write_devices`.

    Agents report which PCI devices their guests have. Without a report, those of a flavor are known for the guests that
    have not changed since the import.
    """

    def __init__(self, source: Snapshot, destination: Destination, revision: str) -> None:
        self._source, self._destination, self._schema = source, destination, releases.CELL_SCHEMAS[revision]
        self._nodes = source.read("compute_nodes")
        facts = source.read(records.facts.name) if records.facts.name in source.tables else []
        kept = {row["name"].removeprefix(records.HOST_PREFIX): json.loads(row["value"]) for row in facts}
        self._kept = {node["host"]: kept[node["uuid"]] for node in self._nodes if node["uuid"] in kept}
        self._unserved = [_parse_times(row) for row in kept.get(records.UNSERVED_NODES, ())]
        self._claimed: dict[tuple[str, str], Row] = {}
        self._reported = {node["host"]: held_devices.from_stats(json.loads(node["stats"])) for node in self._nodes}
        self._devices = {node["host"]: self._list_devices(node) for node in self._nodes}

    @property
    def node_ids(self) -> dict[str, int]:
        """The id of each host's compute node."""
        return {node["host"]: node["id"] for node in self._nodes}

    @property
    def service_version(self) -> int:
        """The version of the release that ran before, or else of the oldest one that has the schema."""
        versions = Counter(kept["version"] for kept in self._kept.values() if kept["version"])
        usual = max(versions, key=versions.__getitem__, default=0)
        oldest, newest = self._schema.oldest_service_version, self._schema.newest_service_version
        return usual if oldest <= usual <= newest else oldest  # nova-compute does not start beside newer services only

    def write_hosts(self) -> None:
        """Write services, nodes and usage audits. nova-compute reports a host's hardware again at its start."""
        version = self.service_version
        services = [row for row in self._source.read("services") if row["binary"] == COMPUTE and not row["deleted"]]
        self._destination.insert("services", [row | {"version": version} for row in services])
        service_ids = {row["host"]: row["id"] for row in services}
        reported = {"stats": "{}", "metrics": "[]", "numa_topology": None, "pci_stats": None, "mapped": 1}
        self._destination.insert(
            "compute_nodes", [row | reported | {"service_id": service_ids.get(row["host"])} for row in self._nodes]
        )
        first = max((row["id"] for row in self._nodes), default=0) + 1
        self._destination.insert(
            "compute_nodes",
            [
                row | {"id": key, "service_id": service_ids[row["host"]]}
                for key, row in enumerate(self._unserved, first)
                if row["host"] in service_ids and row["host"] not in self.node_ids
            ],
        )
        for audits in self._source.iter_pages("usage_audits"):
            self._destination.insert(
                "task_log", [row | {"task_name": USAGE_AUDIT, "task_items": row["instances"]} for row in audits]
            )

    def claim(self, instance: Row, extra: Row, kept: Row) -> Iterator[Obstacle]:
        """Record the PCI devices of an existing server, and yield an obstacle for each request whose are unknown."""
        host, uuid = instance["host"], instance["uuid"]
        requests = list_pci_requests(instance, extra) if host else []
        slots = {vif["id"]: vif["profile"].get("pci_slot") for vif in instance["network_info"]}
        devices = self._devices.get(host, {})
        reported = [
            devices[row.device.address]
            for row in self._reported.get(host, ())
            if row.server == uuid and row.device.address not in slots.values()
        ]
        is_reported = len(reported) == sum(request.count for request in requests if not request.requester)
        is_unmoved = not reported and kept.get("placed") == describe_placement(instance)
        for request in sorted(requests, key=_count_wildcards):
            if request.requester:
                held = [row for address, row in devices.items() if address == slots.get(request.requester)]
            elif is_reported:
                held = [row for row in reported if _matches(request, row)][: request.count]
                reported = [row for row in reported if row not in held]
            else:
                held = [
                    row for row in devices.values() if (row["instance_uuid"], row["request_id"]) == (uuid, request.id)
                ]
                held = held if is_unmoved else []
            if len(held) != request.count:
                problem = f"The databases do not say which PCI devices it has for {request.alias or request.requester}."
                yield Obstacle(obstacles.describe_server(instance), problem, _LET_AGENT_REPORT)
            for row in held:
                self._claimed[host, row["address"]] = {
                    "status": "allocated",
                    "instance_uuid": uuid,
                    "request_id": request.id,
                }

    def write_devices(self) -> None:
        """Write the PCI devices of all hosts."""
        keys = count(1)
        for node in self._nodes:
            rows = self.convert_devices(node["host"], node["id"])
            self._destination.insert("pci_devices", [row | {"id": next(keys)} for row in rows])

    def convert_devices(self, host: str, node: int) -> list[Row]:
        """Return the PCI devices that Nova knew or guests have, without ids. nova-compute adds the others at its start.

        A device is unavailable if its parent or a child is allocated.
        """
        rows = self._devices.get(host, {}).values()
        taken = {row["address"] for row in rows if (host, row["address"]) in self._claimed}
        parents = {row["parent_addr"] for row in rows if row["address"] in taken}
        converted = []
        for row in rows:
            is_blocked = row["address"] in parents or row["parent_addr"] in taken
            state = self._claimed.get((host, row["address"]), _FREE | ({"status": "unavailable"} if is_blocked else {}))
            converted.append(without_id(row) | state | _UNSET | {"compute_node_id": node, SUBJECT: f"host {host}"})
        return converted

    def _list_devices(self, node: Row) -> dict[str, Row]:
        """Return the rows of a host's devices by address. Nova's row is used unless the hardware has changed."""
        rows = {row["address"]: row for row in self._kept.get(node["host"], {}).get("pci_devices", [])}
        for held in self._reported[node["host"]]:
            new = _to_row(node["uuid"], held)
            if any(rows.get(new["address"], {}).get(name) != new[name] for name in ("vendor_id", "product_id")):
                rows[new["address"]] = new
        return rows


def _parse_times(row: Row) -> Row:
    return row | {name: row[name] and datetime.fromisoformat(row[name]) for name in _UNSET}


def _count_wildcards(request: PciRequest) -> int:
    return sum(name not in spec for spec in request.specs for name in _MATCHED)


def _matches(request: PciRequest, row: Row) -> bool:
    return any(all(spec.get(name, row[name]) == row[name] for name in _MATCHED) for spec in request.specs)


def _to_row(node: str, held: HeldDevice) -> Row:
    device = held.device
    facts: dict[str, str] = {name: held.tags[name] for name in ("managed", "live_migratable") if name in held.tags}
    facts |= {"mac_address": device.mac} if device.mac and device.dev_type == "type-PF" else {}
    return _FREE | {
        "uuid": ids.derived_uuid(node, device.address),
        "address": device.address,
        "vendor_id": device.vendor_id,
        "product_id": device.product_id,
        "dev_type": "vdpa" if device.dev_type == "type-VDPA" else device.dev_type,
        "dev_id": "pci_" + device.address.replace(":", "_").replace(".", "_"),
        "label": f"label_{device.vendor_id}_{device.product_id}",
        "numa_node": device.numa_node,
        "parent_addr": device.parent,
        "extra_info": json.dump_str(facts),
    }
