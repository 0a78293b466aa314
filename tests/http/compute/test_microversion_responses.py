"""The keys of each response change at the microversions in this table, and at no other.

Each entry lists the keys that are added (+) and removed (-). `part.*` stands for all keys within a part.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import pytest

from kilonova.api.compute.versions import VERSIONS
from tests.support.compute_client import ComputeClient
from tests.support.resources import VOLUME, boot_bare, delete, network
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=2)
EVERY: Final = list(VERSIONS.lines)
TYPED: Final = ("id", "swap", "cpu_info")
"""Keys whose values have another type from some version on."""

_SEEN_BY_ADMIN: Final = " ".join(
    f"+OS-EXT-SRV-ATTR:{name}"
    for name in ("hostname", "kernel_id", "launch_index", "ramdisk_id", "reservation_id", "root_device_name")
)
_UPDATED_SERVER: Final = {
    "2.9": "+locked",
    "2.19": "+description",
    "2.26": "+tags",
    "2.47": "-flavor.id:str -flavor.links +flavor.disk +flavor.ephemeral +flavor.extra_specs +flavor.original_name "
    "+flavor.ram +flavor.swap:int +flavor.vcpus",
    "2.63": "+trusted_image_certificates",
    "2.73": "+locked_reason",
    "2.96": "+pinned_availability_zone",
    "2.98": "+image.properties",
    "2.100": "+scheduler_hints",
}
_LISTED_SERVER: Final = _UPDATED_SERVER | {
    "2.3": f"{_SEEN_BY_ADMIN} +OS-EXT-SRV-ATTR:user_data +os-extended-volumes:volumes_attached.delete_on_termination",
    "2.16": "+host_status",
}
_FLAVOR: Final = {
    "2.55": "+description",
    "2.61": "+extra_specs",
    "2.75": "-swap:str +swap:int",
    "2.102": "-OS-FLV-DISABLED:disabled -rxtx_factor",
}
_GROUP: Final = {"2.13": "+project_id +user_id", "2.64": "-metadata -policies +policy +rules"}
_HYPERVISOR: Final = {
    "2.28": "-cpu_info:str +cpu_info:dict",
    "2.53": "-id:int +id:str -service.id:int +service.id:str",
    "2.88": "-cpu_info:dict -current_workload -disk_available_least -free_disk_gb -free_ram_mb -local_gb "
    "-local_gb_used -memory_mb -memory_mb_used -running_vms -vcpus -vcpus_used +uptime",
}
_NETWORK_QUOTAS: Final = "-fixed_ips -floating_ips -security_group_rules -security_groups"
_FILE_QUOTAS: Final = "-injected_file_content_bytes -injected_file_path_bytes -injected_files"
_QUOTAS: Final = {"2.36": _NETWORK_QUOTAS, "2.57": _FILE_QUOTAS}
_CLASS_QUOTAS: Final = {"2.50": f"{_NETWORK_QUOTAS} +server_group_members +server_groups", "2.57": _FILE_QUOTAS}
_ATTACHMENT: Final = {
    "2.70": "+tag",
    "2.79": "+delete_on_termination",
    "2.89": "-id:str +attachment_id +bdm_uuid",
}

CHANGES: Final[dict[str, dict[str, str]]] = {
    "GET /servers": {},
    "GET /servers/detail": _LISTED_SERVER,
    "GET /servers/{server}": _LISTED_SERVER | {"2.71": "+server_groups"},
    "PUT /servers/{server}": _UPDATED_SERVER
    | {
        "2.71": "+server_groups",
        "2.75": f"{_SEEN_BY_ADMIN} +OS-EXT-SRV-ATTR:user_data +OS-EXT-SRV-ATTR:host +OS-EXT-AZ:availability_zone "
        "+OS-EXT-SRV-ATTR:hypervisor_hostname +OS-EXT-SRV-ATTR:instance_name +OS-EXT-STS:power_state "
        "+OS-EXT-STS:task_state +OS-EXT-STS:vm_state +OS-SRV-USG:launched_at +OS-SRV-USG:terminated_at "
        "+addresses.private.OS-EXT-IPS-MAC:mac_addr +addresses.private.OS-EXT-IPS:type +config_drive +host_status "
        "+key_name +os-extended-volumes:volumes_attached.delete_on_termination "
        "+os-extended-volumes:volumes_attached.id:str +security_groups",
    },
    "GET /servers/{server}/ips": {},
    "GET /flavors": {"2.55": "+description"},
    "GET /flavors/detail": _FLAVOR,
    "GET /flavors/42": _FLAVOR,
    "GET /os-keypairs": {"2.2": "+type"},
    "GET /os-keypairs/changes": {"2.2": "+type"},
    "GET /os-server-groups": _GROUP,
    "GET /os-server-groups/{group}": _GROUP,
    "GET /os-services": {"2.11": "+forced_down", "2.53": "-id:int +id:str"},
    "GET /os-hypervisors": {"2.53": "-id:int +id:str"},
    "GET /os-hypervisors/detail": _HYPERVISOR,
    "GET /os-aggregates": {"2.41": "+uuid"},
    "GET /os-aggregates/{aggregate}": {"2.41": "+uuid"},
    "PUT /os-aggregates/{aggregate}": {"2.41": "+uuid"},
    "GET /os-quota-sets/{project}": _QUOTAS,
    "GET /os-quota-sets/{project}/detail": _QUOTAS,
    "GET /os-quota-sets/{project}/defaults": _QUOTAS,
    "PUT /os-quota-sets/{project}": _QUOTAS,
    "GET /os-quota-class-sets/default": _CLASS_QUOTAS,
    "PUT /os-quota-class-sets/default": _CLASS_QUOTAS,
    "GET /limits": {
        "2.36": "-maxSecurityGroupRules -maxSecurityGroups -maxTotalFloatingIps -totalFloatingIpsUsed "
        "-totalSecurityGroupsUsed",
        "2.39": "-maxImageMeta",
        "2.57": "-maxPersonality -maxPersonalitySize",
    },
    "GET /servers/{server}/os-instance-actions": {"2.58": "+updated_at"},
    "GET /servers/{server}/os-instance-actions/{request}": {
        "2.58": "+updated_at",
        "2.62": "+events.host +events.hostId",
        "2.84": "+events.details",
    },
    "GET /servers/{server}/os-volume_attachments": _ATTACHMENT,
    "GET /servers/{server}/os-volume_attachments/{volume}": _ATTACHMENT,
    "GET /servers/{server}/os-interface": {"2.70": "+tag"},
    "GET /servers/{server}/os-interface/{port}": {"2.70": "+tag"},
}
BODIES: Final[dict[str, Any]] = {
    "/servers/{server}": {"server": {}},
    "/os-aggregates/{aggregate}": {"aggregate": {"name": "changes"}},
    "/os-quota-sets/{project}": {"quota_set": {}},
    "/os-quota-class-sets/default": {"quota_class_set": {}},
}
_WHOLE: Final = ("links", "rules", "extra_specs", "properties", "scheduler_hints", "metadata", "security_groups")
"""Parts whose own keys do not matter here."""


def keys(value: Any, path: str = "") -> set[str]:
    """The paths of all keys in a document; lists count as their first item."""
    if isinstance(value, list):
        return keys(value[0], path) if value else {path}
    name = path.rpartition(".")[2]
    if name in TYPED:
        return {f"{path}:{type(value).__name__}"}
    if not isinstance(value, dict) or not value or name in _WHOLE or {"limit", "in_use"} <= value.keys():
        return {path}
    return {found for key, inner in value.items() for found in keys(inner, f"{path}.{key}" if path else key)}


def _item(document: dict[str, Any]) -> Any:
    """The resource in a document, or the first of its list."""
    (found,) = (value for name, value in document.items() if not name.endswith("links"))
    item = found[0] if isinstance(found, list) else found
    return item.get("absolute") or item.get("keypair") or item


@pytest.fixture(scope="module")
def made(admin: ComputeClient) -> Iterator[dict[str, str]]:
    """The IDs of a server that has every attribute a response can show, and of other resources."""
    newer = admin.at("2.96")
    newer.at("2.2").ok("POST", "/os-keypairs", {"keypair": {"name": "changes"}})
    group = {"server_group": {"name": "changes", "policy": "affinity"}}
    ids = {
        "project": admin.project,
        "group": newer.ok("POST", "/os-server-groups", group)["server_group"]["id"],
        "aggregate": newer.ok("POST", "/os-aggregates", {"aggregate": {"name": "changes"}})["aggregate"]["id"],
        "volume": admin.ok("POST", "/volumes", {"volume": {"size": 1}}, service=VOLUME)["volume"]["id"],
    }
    ids["server"] = server = boot_bare(
        newer, networks=[{"uuid": network(admin)}], key_name="changes", metadata={"a": "b"}, tags=["t"]
    )["id"]
    wait_until(lambda: admin.get(f"/volumes/{ids['volume']}", service=VOLUME)["volume"]["status"] == "available")
    attachment = {"volumeAttachment": {"volumeId": ids["volume"]}}
    newer.ok("POST", f"/servers/{server}/os-volume_attachments", attachment)
    wait_until(lambda: newer.get(f"/servers/{server}")["server"]["os-extended-volumes:volumes_attached"])
    ids["port"] = newer.get(f"/servers/{server}/os-interface")["interfaceAttachments"][0]["port_id"]
    ids["request"] = newer.get(f"/servers/{server}/os-instance-actions")["instanceActions"][-1]["request_id"]
    yield ids
    delete(newer, server)
    for path in ("/os-server-groups/{group}", "/os-aggregates/{aggregate}", "/os-keypairs/changes"):
        newer.ok("DELETE", path.format_map(ids))
    admin.ok("DELETE", f"/volumes/{ids['volume']}", service=VOLUME)


@pytest.mark.parametrize("operation", CHANGES)
def test_keys_change_at_these_versions_only(admin: ComputeClient, made: dict[str, str], operation: str) -> None:
    method, path = operation.split()
    body = BODIES[path] if method == "PUT" else None

    def shown(version: str) -> set[str]:
        document = admin.at(version).ok(method, path.format_map(made), body)
        return keys(_item(document))

    last = shown(EVERY[0])
    for version, words in sorted(CHANGES[operation].items(), key=lambda row: EVERY.index(row[0])):
        assert shown(EVERY[EVERY.index(version) - 1]) == last, f"something changed before {version}"
        now = shown(version)
        assert {f"-{key}" for key in last - now} | {f"+{key}" for key in now - last} == set(words.split()), version
        last = now
    assert shown(EVERY[-1]) == last
