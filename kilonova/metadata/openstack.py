"""The OpenStack metadata tree, `openstack/<version>/…`: a directory of mostly JSON files."""

from __future__ import annotations

import base64
from collections.abc import Callable, Sequence
from typing import Any

from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.numa import cpus
from kilonova.core.numa.serialization import load_guest
from kilonova.metadata.dynamic_vendor_data import STATIC
from kilonova.metadata.network_data import build_network_data
from kilonova.metadata.server_data import LATEST, ServerMetadata, format_listing

VERSIONS = (
    "2012-08-10", "2013-04-04", "2013-10-17", "2015-10-15", "2016-06-30", "2016-10-06", "2017-02-22", "2018-08-27",
    "2020-10-14", "2025-04-04",
)  # fmt: skip
PASSWORD, CONTENT, VENDOR_DATA2 = "password", "content", "vendor_data2.json"
Doc = dict[str, Any]

_NO_ADDRESS = {"bus": "none", "address": "none"}


@dataclass(frozen=True, slots=True)
class MetadataFile:
    """The definition of a file in the OpenStack metadata tree. content: returns None if the server lacks it.

    in_all_versions: the file is also served in the versions before `since`, although they do not list it.
    """

    name: str
    since: str
    content: Callable[[ServerMetadata, str], bytes | None]
    in_all_versions: bool = False


@dataclass(frozen=True, slots=True)
class MetadataKey:
    """The definition of a key of meta_data.json. The key is omitted if its value is None."""

    name: str
    since: str
    value: Callable[[ServerMetadata, str], Any]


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


def _list_injected_files(source: ServerMetadata, version: str) -> list[dict[str, str]] | None:
    return [
        {"path": path, "content_path": f"/{CONTENT}/{index:04}"} for index, (path, _) in enumerate(source.data.files)
    ] or None


def _get_public_keys(source: ServerMetadata, version: str) -> dict[str, str] | None:
    return {key["name"]: key["data"] for key in _list_keys(source, version) or ()} or None


def _list_keys(source: ServerMetadata, version: str) -> list[dict[str, str]] | None:
    server = source.server
    if server.key_name and server.is_imported:  # early releases of Nova have not copied the key pair
        stored = source.data.extra.keypairs[:1]
        return [{"name": key["name"], "type": key["type"], "data": key["public_key"]} for key in stored] or None
    if not (server.key_name and server.key_data):
        return None
    kind = next((key["type"] for key in source.data.extra.keypairs if key.get("name") == server.key_name), "ssh")
    return [{"name": server.key_name, "type": kind, "data": server.key_data}]


def _list_dedicated_cpus(source: ServerMetadata, version: str) -> list[int]:
    text = source.data.extra.numa_topology
    return sorted(cpu for cell in load_guest(text).cells for cpu in cpus.list_cpus(cell.pcpuset)) if text else []


KEYS = (
    MetadataKey("uuid", "2012-08-10", lambda r, v: r.server.uuid),
    MetadataKey("meta", "2012-08-10", lambda r, v: r.server.metadata or None),
    MetadataKey("files", "2012-08-10", _list_injected_files),
    MetadataKey("hostname", "2012-08-10", lambda r, v: r.hostname),
    MetadataKey("admin_pass", "2012-08-10", lambda r, v: r.admin_password),
    MetadataKey("name", "2012-08-10", lambda r, v: r.server.display_name),
    MetadataKey("launch_index", "2012-08-10", lambda r, v: r.server.launch_index),
    MetadataKey("availability_zone", "2012-08-10", lambda r, v: r.data.zone or ""),
    MetadataKey("public_keys", "2012-08-10", _get_public_keys),
    MetadataKey("keys", "2012-08-10", _list_keys),
    MetadataKey("random_seed", "2013-04-04", lambda r, v: base64.b64encode(r.data.random_seed).decode()),
    MetadataKey("project_id", "2015-10-15", lambda r, v: r.server.project_id),
    MetadataKey("devices", "2016-06-30", list_devices),
    MetadataKey("dedicated_cpus", "2020-10-14", _list_dedicated_cpus),
)


def _render_meta_data(source: ServerMetadata, version: str) -> bytes:
    document = {key.name: key.value(source, version) for key in KEYS if key.since <= version}
    return json.dumps({name: value for name, value in document.items() if value is not None})


def _render_network_data(source: ServerMetadata, version: str) -> bytes:
    return json.dumps(build_network_data(source.server.network_info, source.subnets))


def _render_vendor_data(source: ServerMetadata, version: str) -> bytes:
    return json.dumps(source.settings.static or {})


def _render_vendor_data2(source: ServerMetadata, version: str) -> bytes:
    static = source.settings.static
    return json.dumps(({} if static is None else {STATIC: static}) | source.vendor_data)


FILES = (
    MetadataFile("meta_data.json", "2012-08-10", _render_meta_data),
    MetadataFile("user_data", "2012-08-10", lambda r, v: r.data.user_data),
    MetadataFile(PASSWORD, "2013-04-04", lambda r, v: r.data.password.encode()),
    MetadataFile("vendor_data.json", "2013-10-17", _render_vendor_data),
    MetadataFile("network_data.json", "2015-10-15", _render_network_data, in_all_versions=True),
    MetadataFile(VENDOR_DATA2, "2016-10-06", _render_vendor_data2),
)


def calls_vendor_services(path: str) -> bool:
    """Return whether a request for this path may block on the dynamic vendor data services."""
    return path.endswith(f"/{VENDOR_DATA2}")


def is_password(segments: Sequence[str]) -> bool:
    """Return whether a path below `openstack` is the password file, which guests may POST."""
    return len(segments) == 2 and segments[1] == PASSWORD and _resolve_version(segments[0]) >= "2013-04-04"


def read(source: ServerMetadata, segments: Sequence[str]) -> bytes | None:
    """Return the OpenStack metadata file or directory listing at a path, or None if it does not exist.

    segments: the path's segments below `openstack`.
    """
    if not segments:
        return format_listing([*VERSIONS, LATEST])
    if segments[0] == CONTENT:
        return _get_injected_file(source, segments[1:])
    version = _resolve_version(segments[0])
    files = [file for file in FILES if version and (file.since <= version or file.in_all_versions)]
    if len(segments) == 1 and files:
        return format_listing(list_file_names(source, segments[0]))
    file = next((file for file in files if [file.name] == list(segments[1:])), None)
    return None if file is None else file.content(source, version)


def list_file_names(source: ServerMetadata, version: str) -> list[str]:
    """List the file names in the directory of a metadata version."""
    files = [file for file in FILES if file.since <= _resolve_version(version)]
    return [file.name for file in files if file.name != "user_data" or source.data.user_data is not None]


def _resolve_version(name: str) -> str:
    """Return the version for a path segment, empty if it is not a version."""
    if name == LATEST:
        return VERSIONS[-1]
    return name if name in VERSIONS else ""


def _get_injected_file(source: ServerMetadata, segments: Sequence[str]) -> bytes | None:
    contents = {f"{index:04}": content for index, (_, content) in enumerate(source.data.files)}
    return contents.get(segments[0]) if len(segments) == 1 else None
