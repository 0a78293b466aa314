"""Compares the copy with what the servers had before they were aged, and with what the oddities expect."""

import json

from kilonova.core import states
from kilonova.core.server import EC2_ID_PREFIX
from kilonova.db.queries.migrations import UNDER_WAY

_COLUMNS = (
    "host", "node", "vcpus", "memory_mb", "ephemeral_gb", "key_name", "vm_state", "task_state", "hostname", "image_ref",
    "project_id", "user_id",
)  # fmt: skip


def describe(copy, uuid):
    """Return facts about a server in the copy, whose databases are given by name. An existing row takes precedence."""
    found = [(row, cell) for name, cell in copy.items() if name != "api" for row in cell.select("instances", uuid=uuid)]
    if not found:
        return {"deleted": "not copied"}
    (row, cell), key = min(found, key=lambda pair: bool(pair[0]["deleted"])), {"instance_uuid": uuid}
    vifs, volumes = json.loads(row["network_info"]), {}
    for device in cell.select("block_device_mapping", **key):
        if device["volume_id"]:
            volumes.setdefault(device["volume_id"], []).append(device["attachment_id"])
    specs = [json.loads(one["spec"]) for one in copy["api"].select("request_specs", **key)]
    return {name: row[name] for name in _COLUMNS} | {
        "deleted": bool(row["deleted"]),
        "is_mapped": any(one["cell_uuid"] for one in copy["api"].select("instance_mappings", **key)),
        "has_node": bool(cell.select("compute_nodes", uuid=row["compute_id"], host=row["host"])),
        "has_known_state": row["vm_state"] in states.STATUS,
        "is_imported": EC2_ID_PREFIX + uuid in json.loads(row["system_metadata"]),
        "is_locked": bool(row["locked_by"]),
        "config_drive": bool(row["config_drive"]),
        "flavor_name": json.loads(row["flavor"]).get("name"),
        "requested_memory_mb": specs[0]["flavor"]["memory_mb"] if specs else None,
        "has_topology": any(one["numa_topology"] for one in cell.select("instance_extra", **key)),
        "ports": [vif["id"] for vif in vifs],
        "port_set": {vif["id"] for vif in vifs},
        "vif_types": {vif["vif_type"] for vif in vifs},
        "volumes": volumes,
        "metadata": json.loads(row["metadata"]),
        "groups": len(copy["api"].select("instance_group_member", **key)),
        "open_migrations": sum(one["status"] in UNDER_WAY for one in cell.select("migrations", **key)),
    }


def find_faults(cloud, copy):
    """Yield a line for each fact that is not as expected."""
    for server in cloud.servers:
        facts = describe(copy, server.uuid)
        for name, value in server.expected.items():
            if name in facts and facts[name] != value:
                yield f"server {server.uuid}: {name} is {facts[name]!r}, and should be {value!r}"
    for database, statement, rows in cloud.queries:
        if (found := [tuple(row.values()) for row in copy[database].sql(statement)]) != rows:
            yield f"{statement} returns {found}, and should return {rows}"
