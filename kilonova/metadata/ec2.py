"""EC2's tree of instance metadata: `<version>/meta-data/…` and `<version>/user-data`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from kilonova.compute.servers import instance_metadata
from kilonova.core.data_classes import dataclass
from kilonova.core.server import EC2_ID_PREFIX
from kilonova.metadata.server_data import LATEST, ServerMetadata, format_listing

VERSIONS = (
    "1.0", "2007-01-19", "2007-03-01", "2007-08-29", "2007-10-10", "2007-12-15", "2008-02-01", "2008-09-01",
    "2009-04-04",
)  # fmt: skip

Tree = dict[str, Any]
"""The entries of a directory by name: another Tree, or a function that returns the text of a file.

An entry `0=label` is listed with its label, and is found as `0`.
"""


def _is_always_present(source: ServerMetadata) -> bool:
    return True


@dataclass(frozen=True, slots=True)
class MetadataEntry:
    """The definition of an entry below EC2's `meta-data/`.

    since: the first version that has it.
    value: computes a file's text.
    entries: used instead of `value` for a directory whose entries depend on the server.
    present: whether a server has the entry.
    """

    path: str
    since: str
    value: Callable[[ServerMetadata], str] | None = None
    entries: Callable[[ServerMetadata], Tree] | None = None
    present: Callable[[ServerMetadata], bool] = _is_always_present


def _format_ec2_id(source: ServerMetadata, prefix: str, uuid: str) -> str:
    """Return a UUID as a prefix and 17 hexadecimal digits, or the id that Nova gave it.

    A guest that sees another instance id runs its first boot again.
    """
    if number := source.server.system_metadata.get(EC2_ID_PREFIX + uuid):
        return f"{prefix}-{int(number):08x}"
    return f"{prefix}-{uuid.replace('-', '')[:17]}" if uuid else ""


def _get_first_ipv4(source: ServerMetadata, kind: str) -> str:
    return next((str(entry["address"]) for entry in source.list_addresses(kind) if entry["version"] == 4), "")


def _build_public_keys(source: ServerMetadata) -> Tree:
    server = source.server
    return {f"0={server.key_name}": {"openssh-key": lambda: server.key_data}} if server.key_data else {}


def _build_block_devices(source: ServerMetadata) -> Tree:
    """Build the `block-device-mapping` directory of device names.

    `ami` and `root` are the root disk, `ebsN` are volumes, and `ephemeralN` and `swap` are local disks.
    """
    root = source.server.root_device_name or "/dev/vda"
    paths = {"ami": root.removeprefix("/dev/"), "root": root}
    counts = {"ebs": 0, "ephemeral": 0}
    for device in sorted(source.data.devices, key=lambda one: one.device_name or ""):
        is_local_root = device.boot_index == 0 and device.destination_type != "volume"
        if device.no_device or not device.device_name or is_local_root:
            continue
        if device.guest_format == "swap":
            paths["swap"] = device.device_name
            continue
        kind = "ebs" if device.destination_type == "volume" else "ephemeral"
        paths[f"{kind}{counts[kind]}"] = device.device_name
        counts[kind] += 1
    return {name: partial(str, path) for name, path in paths.items()}


ROWS = (
    MetadataEntry("ami-id", "1.0", lambda r: _format_ec2_id(r, "ami", r.server.image_ref)),
    MetadataEntry("ami-launch-index", "1.0", lambda r: str(r.server.launch_index)),
    MetadataEntry("ami-manifest-path", "1.0", lambda r: "(unknown)"),
    MetadataEntry("instance-id", "1.0", lambda r: _format_ec2_id(r, "i", r.server.uuid)),
    MetadataEntry("hostname", "1.0", lambda r: r.hostname),
    MetadataEntry("local-ipv4", "1.0", lambda r: _get_first_ipv4(r, "fixed_ips")),
    MetadataEntry("reservation-id", "1.0", lambda r: r.server.reservation_id),
    MetadataEntry("security-groups", "1.0", lambda r: "\n".join(instance_metadata.list_security_groups(r.api, r.data))),
    MetadataEntry("public-keys", "1.0", entries=_build_public_keys, present=lambda r: bool(r.server.key_data)),
    MetadataEntry("local-hostname", "2007-01-19", lambda r: r.hostname),
    MetadataEntry("public-hostname", "2007-01-19", lambda r: r.hostname),
    MetadataEntry("public-ipv4", "2007-01-19", lambda r: _get_first_ipv4(r, "floating_ips")),
    MetadataEntry("instance-type", "2007-08-29", lambda r: str(r.server.flavor["name"])),
    MetadataEntry("block-device-mapping", "2007-12-15", entries=_build_block_devices),
    MetadataEntry("kernel-id", "2007-12-15", lambda r: _format_ec2_id(r, "aki", r.server.kernel_id),
        present=lambda r: bool(r.server.kernel_id)),
    MetadataEntry("ramdisk-id", "2007-12-15", lambda r: _format_ec2_id(r, "ari", r.server.ramdisk_id),
        present=lambda r: bool(r.server.ramdisk_id)),
    MetadataEntry("placement/availability-zone", "2008-02-01", lambda r: r.data.zone or ""),
    MetadataEntry("instance-action", "2008-09-01", lambda r: "none"),
)  # fmt: skip


def read(source: ServerMetadata, segments: Sequence[str]) -> bytes | None:
    """Return the EC2 metadata file or directory listing at a path, or None if it does not exist.

    segments: the path's segments, starting with the version.
    """
    version = VERSIONS[-1] if segments[0] == LATEST else segments[0]
    if version not in VERSIONS:
        return None
    user_data = source.data.user_data
    if list(segments[1:]) == ["user-data"]:
        return user_data
    tree: Tree = {"meta-data": _build_meta_data_tree(source, version)}
    if user_data is not None:
        tree["user-data"] = bytes
    return _walk(tree, segments[1:])


def build_document(source: ServerMetadata) -> dict[str, Any]:
    """Return the latest EC2 `meta-data/` tree as one document, with directories as dicts and files as strings."""
    return _to_document(_build_meta_data_tree(source, VERSIONS[-1]))


def _to_document(tree: Tree) -> dict[str, Any]:
    converted: dict[str, Any] = {}
    for name, child in tree.items():
        key, labelled, _ = name.partition("=")
        content = _to_document(child) if isinstance(child, dict) else child()
        converted[key] = {"_name": name, **content} if labelled else content
    return converted


def _build_meta_data_tree(source: ServerMetadata, version: str) -> Tree:
    tree: Tree = {}
    for row in ROWS:
        if row.since > version or not row.present(source):
            continue
        *parents, name = row.path.split("/")
        folder = tree
        for part in parents:
            folder = folder.setdefault(part, {})
        folder[name] = row.entries(source) if row.entries else partial(_get_text, row, source)
    return tree


def _get_text(row: MetadataEntry, source: ServerMetadata) -> str:
    assert row.value is not None
    return row.value(source)


def _walk(node: Any, segments: Sequence[str]) -> bytes | None:
    for segment in segments:
        if not isinstance(node, dict):
            return None
        node = next((child for name, child in node.items() if name.partition("=")[0] == segment), None)
    if node is None:
        return None
    if isinstance(node, dict):
        return format_listing(sorted(_format_entry_name(name, child) for name, child in node.items()))
    return str(node()).encode()


def _format_entry_name(name: str, child: Any) -> str:
    return f"{name}/" if isinstance(child, dict) and "=" not in name else name
