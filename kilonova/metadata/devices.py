"""The list `devices` of meta_data.json: interfaces and disks with tags, and shares."""

from __future__ import annotations

from typing import Any

from kilonova.metadata.server_data import Reading

Doc = dict[str, Any]

_NO_ADDRESS = {"bus": "none", "address": "none"}


def devices(reading: Reading, version: str) -> list[Doc]:
    """Return the devices as a version of the format has them."""
    found = [
        {"type": "nic", **_address(reading, vif["id"]), **_interface(vif, version)}
        for vif in reading.server.network_info
        if vif.get("tag") or _vlan(vif, version)
    ]
    for device in reading.data.devices:
        if device.tag:
            disk = {"type": "disk", **_address(reading, device.device_name), "path": device.device_name}
            found.append(disk | {"tags": [device.tag]} | ({"serial": device.volume_id} if device.volume_id else {}))
    if version >= "2025-04-04":
        for share in reading.data.shares:
            found.append({"type": "share", **_NO_ADDRESS, "share_id": share.share_id, "tag": share.tag})
    return found


def _address(reading: Reading, device: str | None) -> Doc:
    known = reading.device_addresses.get(device or "")
    return {"bus": known.bus, "address": known.address or "none"} if known else _NO_ADDRESS


def _interface(vif: Doc, version: str) -> Doc:
    found = {"mac": vif["mac"], **_vlan(vif, version)}
    if vif.get("tag"):
        found["tags"] = [vif["tag"]]
    if version >= "2018-08-27":
        found["vf_trusted"] = str((vif.get("profile") or {}).get("trusted")).lower() in ("true", "1")
    return found


def _vlan(vif: Doc, version: str) -> Doc:
    """Return the VLAN of an SR-IOV port, which the guest may have to set itself."""
    vlan = int((vif.get("details") or {}).get("vlan") or 0)
    return {"vlan": vlan} if vlan and version >= "2017-02-22" else {}
