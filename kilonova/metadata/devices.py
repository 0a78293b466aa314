"""The list `devices` of meta_data.json: interfaces and disks with tags, and shares."""

from __future__ import annotations

from typing import Any

from kilonova.metadata.server_data import ServerMetadata

Doc = dict[str, Any]

_NO_ADDRESS = {"bus": "none", "address": "none"}


def list_devices(source: ServerMetadata, version: str) -> list[Doc]:
    """Build the `devices` list of meta_data.json for a metadata version."""
    entries = [
        {"type": "nic", **_get_bus_address(source, vif["id"]), **_describe_interface(vif, version)}
        for vif in source.server.network_info
        if vif.get("tag") or _get_vlan(vif, version)
    ]
    for device in source.data.devices:
        if device.tag:
            disk = {"type": "disk", **_get_bus_address(source, device.device_name), "path": device.device_name}
            entries.append(disk | {"tags": [device.tag]} | ({"serial": device.volume_id} if device.volume_id else {}))
    if version >= "2025-04-04":
        for share in source.data.shares:
            entries.append({"type": "share", **_NO_ADDRESS, "share_id": share.share_id, "tag": share.tag})
    return entries


def _get_bus_address(source: ServerMetadata, device: str | None) -> Doc:
    address = source.device_addresses.get(device or "")
    return {"bus": address.bus, "address": address.address or "none"} if address else _NO_ADDRESS


def _describe_interface(vif: Doc, version: str) -> Doc:
    entry = {"mac": vif["mac"], **_get_vlan(vif, version)}
    if vif.get("tag"):
        entry["tags"] = [vif["tag"]]
    if version >= "2018-08-27":
        entry["vf_trusted"] = str(vif["profile"].get("trusted")).lower() in ("true", "1")
    return entry


def _get_vlan(vif: Doc, version: str) -> Doc:
    """Return the VLAN of an SR-IOV port, which the guest may have to set itself."""
    vlan = int(vif["details"].get("vlan") or 0)
    return {"vlan": vlan} if vlan and version >= "2017-02-22" else {}
