"""The host's records of the volumes that guests use as block devices.

INSTANCES/_connections/HOST/SERVER.HASH.json exists before a volume is connected and until it is disconnected. Only the
agent can read it, because it has the credentials with which a guest's volume is connected again after a reboot.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from kilonova.bus.guest import Disk
from kilonova.disk_images import files
from kilonova.virt.libvirt.guest import domain_metadata
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage import device_links, shared_connections

_LEGACY_ADDRESS: Final = ("target_iqn", "target_wwn", "target_lun", "target_nqn", "nqn", "vol_uuid", "device_path")


class BlockConnection(msgspec.Struct, frozen=True, omit_defaults=True):
    """One guest's use of a volume.

    device: the result of os-brick's `connect_volume`; None if that has never succeeded.
    identity: `device_links.identify` of that device, at that time.
    reassigned: the storage system has given the volume's LUN to another volume.
    """

    server: str
    disk: Disk
    device: dict[str, Any] | None = None
    identity: str = ""
    reassigned: bool = False

    def get_current_device(self) -> dict[str, Any] | None:
        """Return `device`, unless the device is gone, or another one may have its name."""
        is_same = self.device and self.identity and device_links.identify(self.device["path"]) == self.identity
        return self.device if is_same else None

    def shares_device_with(self, other: BlockConnection) -> bool:
        """Return whether disconnecting the volume would also remove the device of another connection."""
        ours, theirs = _list_luns(self.disk), _list_luns(other.disk)
        if ours and theirs:
            return not ours.isdisjoint(theirs)
        return self.disk.volume_id == other.disk.volume_id and self.server != other.server


def get_link(host: Hypervisor, server: str, disk: Disk) -> Path:
    """Return the path by which a guest's domain names a volume's device."""
    return device_links.get_path(str(disk.volume_id), _hash(host, server, disk))


def lock(host: Hypervisor, disk: Disk) -> AbstractContextManager[None]:
    """Lock the connections of a volume."""
    return files.locked(shared_connections.get_directory(host) / str(disk.volume_id))


def find(host: Hypervisor, server: str, disk: Disk) -> BlockConnection | None:
    """Return the record of a connection. One of release 0.2.0 or earlier is converted. The caller holds `lock`."""
    address = [disk.connection_type, disk.volume_id, *map(disk.connection_data.get, _LEGACY_ADDRESS)]
    legacy = shared_connections.ConnectionReference.for_device(host, json.dumps(address), server, str(disk.volume_id))
    if legacy.marker.exists():
        with legacy.release():
            device = None
            with suppress(FileNotFoundError, ValueError):
                device = json.loads(legacy.details_file.read_text())
            write(host, BlockConnection(server, disk, device))
    return next(iter(_read([_get_path(host, server, disk)])), None)


def list_all(host: Hypervisor, server: str = "*") -> list[BlockConnection]:
    """List the connections of one server, or of all."""
    return _read(_list_paths(host, server))


def list_sharing(host: Hypervisor, connection: BlockConnection) -> list[BlockConnection]:
    """List the other connections that have the device of this one."""
    own = _get_path(host, connection.server, connection.disk)
    others = _read(path for path in _list_paths(host, "*") if path != own)
    return [other for other in others if not other.reassigned and connection.shares_device_with(other)]


def write(host: Hypervisor, connection: BlockConnection) -> None:
    """Store a record, so that it survives a loss of power."""
    path = _get_path(host, connection.server, connection.disk)
    path.parent.mkdir(parents=True, exist_ok=True)
    with files.create_atomically(path) as partial:
        partial.touch(0o600)
        partial.write_bytes(msgspec.json.encode(connection, enc_hook=str))


def delete(host: Hypervisor, connection: BlockConnection) -> None:
    """Delete a record."""
    _get_path(host, connection.server, connection.disk).unlink(missing_ok=True)


def _list_paths(host: Hypervisor, server: str) -> list[Path]:
    return files.list_matching(shared_connections.get_directory(host), f"{server}.*.json")


def _read(paths: Iterable[Path]) -> list[BlockConnection]:
    found = []
    for path in paths:
        with suppress(FileNotFoundError):
            found.append(msgspec.json.decode(path.read_bytes(), type=BlockConnection))
    return found


def _get_path(host: Hypervisor, server: str, disk: Disk) -> Path:
    return shared_connections.get_directory(host) / f"{server}.{_hash(host, server, disk)}.json"


def _hash(host: Hypervisor, server: str, disk: Disk) -> str:
    """Hash all parameters, since any may tell a migrated volume's old location from the new one."""
    data = domain_metadata.strip_secret_keys(disk.connection_data)
    text = json.dumps([host.name, server, disk.connection_type, disk.volume_id, data], sort_keys=True)
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _list_luns(disk: Disk) -> set[tuple[str, ...]]:
    """Return the addresses by which os-brick finds a volume's device, if the storage system can reuse them."""
    data = disk.connection_data

    def get_all(name: str) -> list[str]:
        values = data.get(f"{name}s") or data.get(name)
        return [str(value).lower() for value in (values if isinstance(values, list) else [values]) if value is not None]

    if disk.connection_type in ("iscsi", "iser"):
        return set(zip(get_all("target_portal"), get_all("target_iqn"), get_all("target_lun"), strict=False))
    if disk.connection_type == "fibre_channel":
        ports, luns = get_all("target_wwn"), get_all("target_lun") or ["0"]
        return set(zip(ports, luns * len(ports), strict=False))
    if data.get("ns_id") and not (data.get("vol_uuid") or data.get("volume_nguid")):
        return {(str(data.get("target_nqn") or data.get("nqn")), str(data["ns_id"]))}
    return set()
