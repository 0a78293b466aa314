"""Converts a server's rows from Kilonova's schema to Nova's."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from kilonova.core import json, states
from kilonova.core.data_classes import dataclass
from kilonova.core.numa.serialization import load_guest
from kilonova.core.pci import ports, requests
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.core.server import DISK_POOL, EC2_ID_PREFIX, STRICT_HARDWARE
from kilonova.takeover.formats import guest_features, hardware, interfaces, request_specs
from kilonova.takeover.formats.interfaces import NeutronCache
from kilonova.takeover.formats.versioned_objects import wrap
from kilonova.takeover.importing.server_import import describe_placement
from kilonova.takeover.rows import Row

_OWN_KEYS: Final = (STRICT_HARDWARE, DISK_POOL, EC2_ID_PREFIX, "kilonova_")
_OUTER_CONNECTION_KEYS: Final = ("driver_volume_type", "multiattach", "shared_targets", "service_uuid", "encryption")
_DELETED_WITH_SERVER: Final = (
    "block_device_mapping", "instance_extra", "instance_faults", "instance_info_caches", "instance_metadata",
    "instance_system_metadata", "migrations",
)  # fmt: skip


@dataclass(frozen=True)
class ServerExporter:
    """Converts the servers of one cell.

    nodes: the id of each compute node, by its host.
    bridge: `[neutron] ovs_bridge`.
    """

    nodes: Mapping[str, int]
    neutron: NeutronCache
    bridge: str

    def convert(self, rows: Mapping[str, list[Row]], kept: Row) -> dict[str, list[Row]]:
        """Return Nova's rows by table; they may have further keys. kept: what the import has kept, if anything."""
        (instance,), extra = rows["instances"], next(iter(rows["instance_extra"]), {})
        if kept.get("placed") != describe_placement(instance):  # the guest was created anew, with other addresses
            kept = kept | {"instance_extra": {}}
        instance, devices = guest_features.convert_for_nova(instance, rows["block_device_mapping"])
        own = {"instance_uuid": instance["uuid"], "created_at": instance["created_at"]}
        vifs = [] if instance["deleted"] else instance["network_info"]
        cached = [interfaces.to_nova(vif, self.neutron, self.bridge) for vif in vifs]
        converted = {
            "instances": [self._convert_instance(instance, extra, devices) | kept.get("instances", {})],
            "instance_extra": [own | _convert_extra(instance, extra) | kept.get("instance_extra", {})],
            "instance_info_caches": [own | {"network_info": json.dump_str(cached)}],
            "instance_metadata": [own | {"key": key, "value": value} for key, value in instance["metadata"].items()],
            "instance_system_metadata": [
                own | {"key": key, "value": value} for key, value in _get_system_metadata(instance).items()
            ],
            "virtual_interfaces": [
                own | {"uuid": vif["id"], "address": f"{vif['mac']}/{vif['id']}", "tag": vif.get("tag")} for vif in vifs
            ],
            "block_device_mapping": [_convert_device(row, kept.get("connections", {})) for row in devices],
            "migrations": [
                row | {"dest_compute_id": self.nodes.get(row["dest_compute"])} for row in rows["migrations"]
            ],
            **{
                name: rows[name]
                for name in ("tags", "share_mapping", "instance_faults", "instance_actions", "instance_actions_events")
            },
        }
        return converted | _mark_deleted(instance, converted) if instance["deleted"] else converted

    def _convert_instance(self, instance: Row, extra: Row, devices: list[Row]) -> Row:
        local = [row for row in devices if (row["source_type"], row["destination_type"]) == ("blank", "local")]
        suspended = instance["power_state"] == states.POWER_SUSPENDED
        return instance | {
            "deleted": instance["id"] if instance["deleted"] else 0,
            "cleaned": int(instance["deleted"]),
            "power_state": states.SHUTDOWN if suspended else instance["power_state"],
            "compute_id": self.nodes.get(instance["host"]),
            "user_data": extra.get("user_data"),
            "config_drive": "True" if instance["config_drive"] else "",
            "locked": bool(instance["locked_by"]),
            "shutdown_terminate": False,
            "default_swap_device": next((row["device_name"] for row in local if row["guest_format"] == "swap"), None),
        }


def _mark_deleted(instance: Row, tables: Mapping[str, list[Row]]) -> dict[str, list[Row]]:
    """Return the tables that Nova changes when it deletes a server. Its API would otherwise still list their rows."""
    mark = {"deleted": instance["id"], "deleted_at": instance["deleted_at"]}
    return {name: [row | mark for row in tables[name]] for name in _DELETED_WITH_SERVER} | {"tags": []}


def get_ec2_ids(instance: Row) -> dict[str, int]:
    """Return the numbers that Nova had given a server and its images, by UUID."""
    stored = ((key, value) for key, value in instance["system_metadata"].items() if value)
    return {key.removeprefix(EC2_ID_PREFIX): int(value) for key, value in stored if key.startswith(EC2_ID_PREFIX)}


def list_pci_requests(instance: Row, extra: Row) -> list[requests.PciRequest]:
    """Return the PCI requests of a server's ports and of its flavor."""
    properties = {key[6:]: value for key, value in instance["system_metadata"].items() if key.startswith("image_")}
    of_ports = ports.list_requests(instance["network_info"], instance["flavor"].get("extra_specs") or {}, properties)
    return [*of_ports, *requests.from_json(extra.get("pci_requests") or "[]")]


def _get_system_metadata(instance: Row) -> dict[str, str]:
    system = {
        key: str(value)
        for key, value in instance["system_metadata"].items()
        if value is not None and not key.startswith(_OWN_KEYS)
    }
    return system | ({"locked_reason": instance["locked_reason"]} if instance["locked_reason"] else {})


def _convert_extra(instance: Row, extra: Row) -> Row:
    flavor = request_specs.flavor_to_nova(msgspec.convert(instance["flavor"], FlavorSpec))
    keys = [wrap("KeyPair", **key, user_id=instance["user_id"]) for key in json.loads(extra.get("keypairs") or "[]")]
    topology, certificates = extra.get("numa_topology"), extra.get("trusted_certs")
    documents = {
        "flavor": {"cur": flavor, "old": None, "new": None},
        "keypairs": wrap("KeyPairList", objects=keys),
        "pci_requests": [hardware.pci_request_to_nova(request) for request in list_pci_requests(instance, extra)],
        "numa_topology": topology and hardware.topology_to_nova(load_guest(topology), instance["uuid"]),
        "trusted_certs": certificates and wrap("TrustedCerts", ids=json.loads(certificates)),
    }
    return {name: json.dump_str(value) if value or value == [] else None for name, value in documents.items()}


def _convert_device(device: Row, kept: Mapping[str, Row]) -> Row:
    connection: dict[str, Any] = json.loads(device["connection_info"] or "{}")
    if not connection:
        return device | {"connection_info": None, "encrypted": False}
    if "data" not in connection:  # as Cinder's attachments have it
        data = {key: value for key, value in connection.items() if key not in _OUTER_CONNECTION_KEYS}
        connection = {key: connection[key] for key in _OUTER_CONNECTION_KEYS if key in connection} | {"data": data}
    connection["data"] |= kept.get(device["attachment_id"], {})
    identity = {"serial": device["volume_id"], "volume_id": device["volume_id"], "instance": device["instance_uuid"]}
    return device | {"connection_info": json.dump_str(identity | connection), "encrypted": False}
