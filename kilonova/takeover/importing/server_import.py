"""Converts a server's rows from Nova's schema to Kilonova's."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.core import ids, json, states
from kilonova.core.data_classes import dataclass
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.pci.requests import PciRequest, to_json
from kilonova.core.server import EC2_ID_PREFIX, STRICT_HARDWARE
from kilonova.db import api_schema, cell_schema
from kilonova.takeover.formats import guest_features, hardware, interfaces, request_specs, versioned_objects
from kilonova.takeover.formats.interfaces import NeutronCache
from kilonova.takeover.importing.server_reading import NovaServer
from kilonova.takeover.problems import CONVERSION_ERRORS, RowDamaged
from kilonova.takeover.rows import EPOCH, Row, fit, fit_history, fit_without_id, parsing

KEPT_COLUMNS: Final = {
    "instances": ("vm_mode", "default_ephemeral_device", "default_swap_device", "shutdown_terminate"),
    "instance_extra": ("device_metadata", "vcpu_model"),
}
"""Columns that Kilonova has no place for. They are kept for an export."""
HOST_CONNECTION_KEYS: Final = ("device_path", "multipath_id")
"""What nova-compute adds to the connection of a block volume. Cinder's connection, which Kilonova uses, lacks them."""


@dataclass(frozen=True, slots=True)
class ConvertedServer:
    """A server's rows for Kilonova's databases, by table name.

    kept: JSON data that only an export needs.
    """

    cell_rows: dict[str, list[Row]]
    api_rows: dict[str, list[Row]]
    kept: dict[str, Any]

    @property
    def instance(self) -> Row:
        return self.cell_rows["instances"][0]


def convert(server: NovaServer, cell: str, neutron: NeutronCache) -> ConvertedServer:
    """Convert a server. cell: its cell's UUID in Kilonova. Raises RowDamaged, and the errors of Neutron's client."""
    extra = server.get_one("instance_extra")
    with parsing("instance_extra.flavor"):
        flavor = request_specs.flavor_from_nova(versioned_objects.load(extra["flavor"])["cur"])
    with parsing("instance_extra.pci_requests"):
        requests = [hardware.pci_request_from_nova(row) for row in json.loads(extra.get("pci_requests") or "[]") or ()]
    with parsing("instance_info_caches.network_info"):
        requests = hardware.assign_ports(requests, _load_vifs(server))
    vifs, devices = _convert_vifs(server, requests, neutron), _convert_devices(server, flavor.swap)
    instance = _convert_instance(server, msgspec.to_builtins(flavor), vifs, devices)
    addresses = {row["address"]: row for vif in vifs for row in vif["fixed_ips"]}
    cell_rows = {
        "instances": [instance],
        "instance_extra": [_convert_extra(server, extra, requests)],
        "instance_addresses": [
            fit(cell_schema.instance_addresses, row, instance_uuid=server.uuid) for row in addresses.values()
        ],
        "tags": [fit(cell_schema.tags, row) for row in server.rows["tags"]],
        "block_device_mapping": devices,
        "share_mapping": [fit(cell_schema.share_mapping, row) for row in server.rows["share_mapping"]],
        **_convert_history(server),
    }
    return ConvertedServer(
        cell_rows, _convert_api_rows(server, instance, devices, requests, cell), _keep(server, extra)
    )


def list_networks(server: NovaServer) -> set[str]:
    """Return the ids of the networks of a server's interfaces; none if they cannot be read."""
    try:
        with parsing("instance_info_caches.network_info"):
            return {str(vif["network"]["id"]) for vif in _load_vifs(server)}
    except RowDamaged:
        return set()


def _load_vifs(server: NovaServer) -> list[Row]:
    text = None if server.is_deleted else server.get_one("instance_info_caches").get("network_info")
    return list(json.loads(text or "[]") or ())


def _convert_vifs(server: NovaServer, requests: list[PciRequest], neutron: NeutronCache) -> list[Row]:
    tags = {row["uuid"]: row["tag"] for row in server.rows["virtual_interfaces"]}
    with parsing("instance_info_caches.network_info"):
        return [interfaces.from_nova(vif, tags, requests, neutron) for vif in _load_vifs(server)]


def _convert_instance(server: NovaServer, flavor: Row, vifs: list[Row], devices: list[Row]) -> Row:
    row = server.instance
    state = (
        row["vm_state"] if row["vm_state"] in states.STATUS else states.DELETED if server.is_deleted else states.ERROR
    )
    sizes = {name: flavor.get(name, 0) for name in ("vcpus", "memory_mb", "root_gb") if row[name] is None}
    system = {entry["key"]: entry["value"] for entry in server.rows["instance_system_metadata"]}
    system = {key: value for key, value in system.items() if value is not None}
    reason, suspended = system.pop("locked_reason", None), row["vm_state"] == states.SUSPENDED
    system[EC2_ID_PREFIX + server.uuid] = ""  # also marks it as imported
    system |= {f"{EC2_ID_PREFIX}{uuid}": str(number) for uuid, number in server.ec2_ids.items()}
    volumes = [device for device in devices if device["volume_id"]]
    return fit(
        cell_schema.instances,
        row,
        display_name=row["display_name"] or "",
        hostname=row["hostname"] or "",
        reservation_id=row["reservation_id"] or "",
        user_id=row["user_id"] or "",
        instance_type_id=row["instance_type_id"] or flavor["id"],
        **sizes,
        deleted=server.is_deleted,
        vm_state=state,
        power_state=states.POWER_SUSPENDED if suspended else row["power_state"],
        compute_id=server.node_uuid,
        locked_by=(row["locked_by"] or "admin") if row["locked"] else None,
        locked_reason=reason,
        metadata={entry["key"]: entry["value"] or "" for entry in server.rows["instance_metadata"] if entry["key"]},
        system_metadata=system | {STRICT_HARDWARE: "true"},
        flavor=flavor,
        network_info=vifs,
        security_groups=[],
        attachments=[
            {"id": device["volume_id"], "delete_on_termination": device["delete_on_termination"]} for device in volumes
        ],
    )


def _convert_extra(server: NovaServer, extra: Row, requests: list[PciRequest]) -> Row:
    with parsing("instance_extra.keypairs"):
        keys = (versioned_objects.load(extra.get("keypairs")) or {}).get("objects", ())
        keypairs = [{name: key.get(name) or "" for name in ("name", "type", "public_key")} for key in keys]
    with parsing("instance_extra.trusted_certs"):
        certificates = (versioned_objects.load(extra.get("trusted_certs")) or {}).get("ids")
    with parsing("instance_extra.numa_topology"):
        fields = versioned_objects.load(extra.get("numa_topology")) if server.instance["host"] else None
        topology = dump_guest(hardware.topology_from_nova(fields, on_host=True)) if fields and fields["cells"] else None
    of_flavor = [request for request in requests if request.requester is None]
    return fit(
        cell_schema.instance_extra,
        extra,
        user_data=server.instance["user_data"],
        keypairs=json.dump_str(keypairs) if keypairs else None,
        trusted_certs=json.dump_str(certificates) if certificates else None,
        numa_topology=topology,
        pci_requests=to_json(of_flavor) if of_flavor else None,
    )


def _convert_devices(server: NovaServer, swap_mb: int) -> list[Row]:
    rows = list(server.rows["block_device_mapping"])
    rows = rows if server.is_deleted else guest_features.name_ephemeral_disks(server.instance, rows)
    if swap_mb and not server.is_deleted and not any(row.get("guest_format") == "swap" for row in rows):
        swap = {"id": "swap", "guest_format": "swap", "volume_size": swap_mb, "boot_index": -1, "device_type": "disk"}
        rows.append(swap | {"device_name": server.instance["default_swap_device"], "delete_on_termination": True})
    return [_convert_device(server, row) for row in rows]  # older releases add no mapping when a resize adds swap


def _convert_device(server: NovaServer, row: Row) -> Row:
    with parsing("block_device_mapping.connection_info"):
        connection = json.loads(row.get("connection_info") or "null") or {}
        if connection.get("data") and connection.get("driver_volume_type") != "local":
            connection["data"] = {
                key: value for key, value in connection["data"].items() if key not in HOST_CONNECTION_KEYS
            }
    return fit_without_id(
        cell_schema.block_device_mapping,
        row,
        uuid=row.get("uuid") or ids.derived_uuid(server.uuid, str(row["id"])),
        instance_uuid=server.uuid,
        source_type=row.get("source_type") or ("volume" if row.get("volume_id") else "blank"),
        destination_type=row.get("destination_type") or ("volume" if row.get("volume_id") else "local"),
        connection_info=json.dump_str(connection) if connection else None,
    )


def _convert_history(server: NovaServer) -> dict[str, list[Row]]:
    tables = cell_schema.metadata.tables
    return {
        name: [
            fit_history(tables[name], row, start_time=row.get("start_time") or row["created_at"] or EPOCH)
            for row in server.rows[name]
        ]
        for name in ("instance_actions", "instance_actions_events", "instance_faults")
    } | {"migrations": [_convert_migration(server, row) for row in server.rows["migrations"]]}


def _convert_migration(server: NovaServer, row: Row) -> Row:
    kind = "migration" if row["old_instance_type_id"] == row["new_instance_type_id"] else "resize"
    uuid = row["uuid"] or ids.derived_uuid(server.uuid, f"migration {row['id']}")
    return fit_history(cell_schema.migrations, row, uuid=uuid, migration_type=row["migration_type"] or kind)


def _convert_api_rows(
    server: NovaServer, instance: Row, devices: list[Row], requests: list[PciRequest], cell: str
) -> dict[str, list[Row]]:
    """Return the mapping and the request spec without ids, because a repair may have added them."""
    rows: dict[str, list[Row]] = {"instance_mappings": [], "request_specs": []}
    if mapping := server.get_one("instance_mappings"):
        queued = server.is_deleted or instance["vm_state"] == states.SOFT_DELETED
        own = {name: instance[name] for name in ("project_id", "user_id", "vcpus", "memory_mb")}
        rows["instance_mappings"].append(
            fit_without_id(api_schema.instance_mappings, mapping, cell_uuid=cell, queued_for_delete=queued, **own)
        )
    if stored := server.get_one("request_specs"):
        is_bfv = any(row["boot_index"] == 0 and row["destination_type"] == "volume" for row in devices)
        try:
            spec = request_specs.from_nova(versioned_objects.load(stored["spec"]), instance, is_bfv=is_bfv)
        except CONVERSION_ERRORS:
            of_flavor = tuple(request for request in requests if request.requester is None)
            spec = request_specs.rebuild(instance, of_flavor, stored.get("group"), is_bfv=is_bfv)
        text = msgspec.json.encode(spec).decode()
        rows["request_specs"].append(fit_without_id(api_schema.request_specs, stored, spec=text))
    return rows


def _keep(server: NovaServer, extra: Row) -> dict[str, Any]:
    sources = {"instances": server.instance, "instance_extra": extra}
    kept: dict[str, Any] = {
        table: {name: sources[table].get(name) for name in names} for table, names in KEPT_COLUMNS.items()
    }
    kept["connections"] = {
        row["attachment_id"]: {key: data[key] for key in HOST_CONNECTION_KEYS if key in data}
        for row in server.rows["block_device_mapping"]
        if row.get("attachment_id") and (data := (json.loads(row["connection_info"] or "null") or {}).get("data"))
    }
    return kept | {"placed": describe_placement(server.instance)}


def describe_placement(instance: Row) -> str:
    """Return a text that changes whenever a server's guest is created anew or moved, for a row of either schema."""
    return f"{instance['host']} {instance['instance_type_id']} {instance['launched_at']}"
