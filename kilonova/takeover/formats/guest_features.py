"""Converts what Nova and Kilonova store differently about a guest's ephemeral disks and its TPM.

Nova gives a server whose flavor has an ephemeral disk, but which has no mapping for one, the disk `disk.local`. A
resize leaves such servers. Kilonova has a mapping for each disk, and its resize adds no ephemeral disk.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from kilonova.compute.servers.key_access import has_tpm
from kilonova.core.server import TPM_SECRET
from kilonova.takeover.rows import Row

LOCAL_DISK: Final = "disk.local"


def name_ephemeral_disks(instance: Row, devices: Sequence[Row]) -> list[Row]:
    """Return Nova's block device mappings of an existing server, with one for `disk.local`, and with `file_name`.

    Nova numbers the other disks in the order of their mappings, and Kilonova in that of their device names.
    """
    ephemeral = list(filter(_is_ephemeral, devices))
    if not ephemeral:
        device = instance["default_ephemeral_device"]
        is_free = device and device not in (row.get("device_name") for row in devices)
        has_disk = instance["ephemeral_gb"] and instance["host"] and is_free
        return [*devices, build_local_disk(instance, device)] if has_disk else list(devices)
    if ephemeral == sorted(ephemeral, key=lambda row: row.get("device_name") or ""):
        return list(devices)
    return [row | {"file_name": f"disk.eph{ephemeral.index(row)}"} if row in ephemeral else row for row in devices]


def build_local_disk(instance: Row, device: str) -> Row:
    """Return the block device mapping of a server's `disk.local`."""
    names = {"id": LOCAL_DISK, "file_name": LOCAL_DISK, "device_name": device, "device_type": "disk"}
    return names | {"volume_size": instance["ephemeral_gb"] or 1, "boot_index": -1, "delete_on_termination": True}


def convert_for_nova(instance: Row, devices: Sequence[Row]) -> tuple[Row, list[Row]]:
    """Return a row of `instances` and its block device mappings, with which Nova starts the guest that it has now."""
    if instance["deleted"]:
        return instance, list(devices)
    system = instance["system_metadata"]
    properties = {key.removeprefix("image_"): value for key, value in system.items()}
    if not has_tpm(instance["flavor"].get("extra_specs") or {}, properties):  # a reverted resize has deleted the key
        instance = instance | {"system_metadata": {key: value for key, value in system.items() if key != TPM_SECRET}}
    if local := next((row for row in devices if row["file_name"] == LOCAL_DISK), None):
        instance = instance | {"default_ephemeral_device": local["device_name"]}
    elif instance["host"] and not any(map(_is_ephemeral, devices)):
        instance = instance | {"ephemeral_gb": 0}  # else Nova fails to start it for lack of disk.local
    return instance, [row for row in devices if row is not local]


def _is_ephemeral(row: Row) -> bool:
    kinds = row.get("source_type") or "blank", row.get("destination_type") or "local"
    return kinds == ("blank", "local") and row.get("guest_format") != "swap" and not row.get("no_device")
