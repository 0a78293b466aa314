"""Describes Nova's hosts for the twin's simulated driver, from `compute_nodes`, `pci_devices` and Placement."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field
from datetime import datetime
from typing import Any, Final

import msgspec
import sqlalchemy as sa

from kilonova.conf.twin import TwinHost
from kilonova.core import clock, json
from kilonova.core.data_classes import dataclass
from kilonova.core.numa.serialization import dump_host
from kilonova.core.numa.topology import HostCell, HostTopology, Pages
from kilonova.core.pci.devices import DeviceSpecInvalid, PciDevice, parse_specs
from kilonova.db import cell_schema
from kilonova.db.queries.hosts import COMPUTE, assign_to_offline_agent
from kilonova.sql.engine import Database
from kilonova.takeover.formats import versioned_objects
from kilonova.takeover.formats.hardware import mask_from_nova
from kilonova.takeover.problems import Report, RowDamaged
from kilonova.takeover.rows import EPOCH, Row, check_types, group_by, parsing
from kilonova.takeover.source import NovaCell
from kilonova.takeover.twin.providers import CopiedPlacement

_DOWN_AGENT: Final = "down-in-nova"
_RATIOS: Final = {"VCPU": "cpu", "MEMORY_MB": "ram", "DISK_GB": "disk"}
_NOT_TAGS: Final = ("address", "dev_type", "rp_uuid", "parent_ifname")
_DEVICE_TAGS: Final = ("live_migratable", "managed")
_NODES: Final = cell_schema.compute_nodes
_SET_FAILURES = _NODES.update().where(_NODES.c.uuid == sa.bindparam("b_uuid"))


@dataclass
class Hosts:
    """The hosts of all cells.

    held: the addresses of the PCI devices that a server has on a host, by (host, server).
    """

    up: list[TwinHost] = field(default_factory=list)
    down: list[str] = field(default_factory=list)
    held: dict[tuple[str, str], list[str]] = field(default_factory=dict)


class CellHosts:
    """The hosts of one cell of Nova."""

    def __init__(self, cell: NovaCell, report: Report) -> None:
        self._cell, self._report = cell, report
        self._services, nodes, devices = (
            [row for row in cell.database.read(name) if not row["deleted"]]
            for name in ("services", "compute_nodes", "pci_devices")
        )
        self._nodes = {row["uuid"]: row for row in nodes}
        self._devices = group_by((row for row in devices if row["status"] != "deleted"), "compute_node_id")
        self._pools = {uuid: self._read_pools(row) for uuid, row in self._nodes.items()}

    def list_held_devices(self) -> Iterator[tuple[str, str, str]]:
        """Yield the host, the server and the address of each PCI device that is in use."""
        for node in self._nodes.values():
            for row in self._devices.get(node["id"], ()):
                if row["instance_uuid"]:
                    yield node["host"], row["instance_uuid"], row["address"]

    def copy(self, database: Database, placement: CopiedPlacement, down_time: float, hosts: Hosts) -> None:
        """Add the hosts whose rows are in the twin's cell to `hosts`, and mark those that were down."""
        with database.read() as connection:
            copied = [self._nodes[uuid] for uuid in connection.execute(sa.select(_NODES.c.uuid)).scalars()]
        silent, down = self._find_silent(down_time), []
        for node in sorted(copied, key=lambda row: row["host"]):
            try:
                host = self._describe(node, placement)
                with parsing("compute_nodes.stats"), database.write() as connection:
                    failures = int(json.loads(node["stats"] or "{}").get("failed_builds", 0))
                    connection.execute(_SET_FAILURES, {"b_uuid": node["uuid"], "failed_builds": failures})
            except RowDamaged as error:
                self._report.add_damage(f"host {node['host']}", f"{error}, so the host is down in the twin.")
                down.append(node["host"])
                continue
            if node["host"] in silent:
                down.append(node["host"])
            else:
                hosts.up.append(host)
        last_seen = min(clock.after(-2 * max(down_time, 3600)), *silent.values(), datetime.max)
        assign_to_offline_agent(database, _DOWN_AGENT, {*down, *silent}, last_seen)
        hosts.down += down

    def _find_silent(self, down_time: float) -> dict[str, datetime]:
        """Return the last heartbeat of each host that is down. The cell's newest stands for the present of a dump."""
        seen = [(row, _get_last_heartbeat(row)) for row in self._services]
        now = max((moment for _, moment in seen), default=clock.utcnow())
        return {
            row["host"]: moment
            for row, moment in seen
            if row["binary"] == COMPUTE and (now - moment).total_seconds() > down_time
        }

    def _describe(self, node: Row, placement: CopiedPlacement) -> TwinHost:
        if not placement.has_provider(node["uuid"]):
            self._report.warnings.append(f"Host {node['host']} has no provider in Placement, so it takes no servers.")
        with parsing("compute_nodes.numa_topology"):
            fields = versioned_objects.load(node["numa_topology"])
            topology = fields and dump_host(check_types(HostTopology(tuple(map(_convert_numa_cell, fields["cells"])))))
        rows = self._devices.get(node["id"], [])
        with parsing("pci_devices"):
            devices, specs = [_convert_device(row) for row in rows], self._build_specs(node, rows)
        cards = {row["parent_addr"] or row["address"] for row in rows}
        same = ("host", "uuid", "hypervisor_type", "hypervisor_version", "vcpus", "memory_mb", "local_gb")
        with parsing("compute_nodes"):
            described = {name: node[name] for name in same} | {
                "node": node["hypervisor_hostname"],
                "cell": self._cell.uuid,
                "host_ip": node["host_ip"] and str(node["host_ip"]),
                "free_disk_gb": node["disk_available_least"],
                "cpu_info": json.loads(node["cpu_info"] or "{}"),
                "supported_instances": json.loads(node["supported_instances"] or "[]"),
                "reserved": placement.get_reserved(node["uuid"]),
                "ratios": {
                    name: value for name, word in _RATIOS.items() if (value := node[f"{word}_allocation_ratio"])
                },
                "numa_topology": topology,
                "devices": devices,
                "device_spec": specs,
                "cards_in_placement": placement.adopt_cards(node["uuid"], node["hypervisor_hostname"], cards),
                "has_metrics": bool(json.loads(node["metrics"] or "[]")),
            }
            return msgspec.convert(described, TwinHost)

    def _read_pools(self, node: Row) -> list[Row]:
        try:
            with parsing("compute_nodes.pci_stats"):
                return list((versioned_objects.load(node["pci_stats"]) or {}).get("objects", ()))
        except RowDamaged as error:
            self._report.add_damage(f"host {node['host']}", f"{error}.")
            return []

    def _build_specs(self, node: Row, devices: list[Row]) -> list[str]:
        """Return a device spec for each kind of device on each card. The address of a card selects its functions."""
        kinds = {(row["parent_addr"] or row["address"], row["vendor_id"], row["product_id"]): row for row in devices}
        specs = [
            json.dump_str(self._find_tags(node, row) | {"address": card, "vendor_id": vendor, "product_id": product})
            for (card, vendor, product), row in kinds.items()
        ]
        try:
            parse_specs(specs)
        except DeviceSpecInvalid as error:
            raise RowDamaged("pci_devices has an invalid address, id or tag") from error
        return specs

    def _find_tags(self, node: Row, device: Row) -> dict[str, Any]:
        """Return the tags of a device's pool. Nova has no pool for a used-up card, so a similar card's applies."""
        kind, card = (device["vendor_id"], device["product_id"]), device["parent_addr"] or device["address"]
        own, tags = self._pools[node["uuid"]], {}
        for pools in (own, *self._pools.values()):
            if similar := [pool["tags"] for pool in pools if (pool["vendor_id"], pool["product_id"]) == kind]:
                tags = next((row for row in similar if row.get("address") == card), similar[0])
                break
        extra = json.loads(device["extra_info"] or "{}")
        tags = {name: value for name, value in tags.items() if name not in _NOT_TAGS}
        return tags | {name: extra[name] for name in _DEVICE_TAGS if name in extra}


def _get_last_heartbeat(service: Row) -> datetime:
    moment = service["last_seen_up"] or service["created_at"]
    return moment if isinstance(moment, datetime) else EPOCH  # PyMySQL returns the date 0000-00-00 as text


def _convert_numa_cell(cell: Row) -> HostCell:
    networks = cell.get("network_metadata") or {}
    return HostCell(
        int(cell["id"]),
        mask_from_nova(cell["cpuset"]),
        mask_from_nova(cell.get("pcpuset") or ()),
        int(cell["memory"]),
        siblings=tuple(sorted(map(mask_from_nova, cell.get("siblings") or ()))),
        pages=tuple(Pages(row["size_kb"], row["total"], 0, row.get("reserved", 0)) for row in cell["mempages"]),
        socket=cell.get("socket"),
        physnets=tuple(sorted(networks.get("physnets") or ())),
        tunneled=bool(networks.get("tunneled")),
    )


def _convert_device(row: Row) -> PciDevice:
    extra = json.loads(row["extra_info"] or "{}")
    return PciDevice(
        row["address"],
        row["vendor_id"],
        row["product_id"],
        "type-VDPA" if row["dev_type"] == "vdpa" else row["dev_type"],
        row["numa_node"],
        row["parent_addr"],
        mac=extra.get("mac_address"),
        switchdev="switchdev" in str(extra.get("capabilities")),
    )
