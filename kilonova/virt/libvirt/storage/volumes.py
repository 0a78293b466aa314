"""Connects volumes to a host according to their `driver_volume_type`. Formats are never probed."""

from __future__ import annotations

import platform
import shlex
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from kilonova.bus.guest import Disk
from kilonova.core.data_classes import dataclass
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage import (
    block_connections,
    block_volumes,
    os_brick_volumes,
    shared_connections,
    volume_encryption,
)
from kilonova.virt.libvirt.storage.prepared_disk import Drive
from kilonova.virt.libvirt.storage.shared_connections import ConnectionReference

_NATIVE_IO: Final = {
    "iscsi": True,
    "iser": True,
    "fibre_channel": True,
    "nfs": True,
    "scaleio": False,
    "storpool": False,
}
"""The volume types with native I/O in Nova, and whether `use_default_aio_mode_for_volumes` applies to them."""


def _noop(*_: object) -> None:
    """Do nothing, for volume types that need no state on the host."""


@dataclass(frozen=True, slots=True)
class _Transport:
    """The idempotent functions of one volume type.

    reconnect: replaces `connect` for the connection in a guest's record, which may be outdated and has no secrets.
    adopt: records a connection that nova-compute has made, given the path of its device or file if that is in use.
    format: writes a LUKS header with the given parameters and passphrase, where Cinder leaves that to the host.
    """

    connect: Callable[[Hypervisor, str, Disk], Drive]
    disconnect: Callable[[Hypervisor, str, Disk], None] = _noop
    rescan: Callable[[Hypervisor, str, Disk], None] = _noop
    format: Callable[[Hypervisor, Drive, dict[str, Any], str], None] = _noop
    adopt: Callable[[Hypervisor, str, Disk, str | None], None] = _noop
    reconnect: Callable[[Hypervisor, str, Disk], Drive] | None = None


def get_connector(host: Hypervisor) -> dict[str, Any]:
    """Return the host's volume connector properties for Cinder."""
    address = host.settings.my_block_storage_ip or host.settings.my_ip
    base = {"host": host.name, "ip": address, "platform": platform.machine(), "os_type": sys.platform}
    return base | {"multipath": False} | os_brick_volumes.get_connector_properties(host, address)


def connect(host: Hypervisor, server: str, disk: Disk) -> Drive:
    """Connect a volume to the host for a guest, and return its drive.

    Raises OSError or SubprocessError, and GuestAborted or GuestFailed if its key cannot be read.
    """
    if not disk.connection:
        raise OSError(f"volume {disk.volume_id} has no connection")
    if disk.connection_data.get("access_mode") not in (None, "", "ro", "rw"):
        raise OSError(f"volume {disk.volume_id} has an unknown access_mode")
    transport, luks = _get_transport(disk), volume_encryption.get_parameters(disk)
    drive = transport.connect(host, server, disk)
    if luks:
        secret = volume_encryption.define_secret(host, server, disk, partial(transport.format, host, drive, luks))
        drive = replace(drive, luks_secret=secret)
    return replace(
        drive,
        disk=disk,
        native_io=disk.connection_type in _NATIVE_IO
        and not (host.settings.use_default_aio_mode_for_volumes and _NATIVE_IO[disk.connection_type]),
        read_only=disk.connection_data.get("access_mode") == "ro",
        shareable=bool(disk.connection.get("multiattach")),
    )


def reconnect(host: Hypervisor, server: str, disk: Disk) -> Drive:
    """Connect a volume of a guest's record again, and return its location. Raises OSError or SubprocessError."""
    transport = _get_transport(disk)
    return replace((transport.reconnect or transport.connect)(host, server, disk), disk=disk)


def disconnect(host: Hypervisor, server: str, disk: Disk) -> None:
    """End a guest's use of a volume. The host stays connected while other guests need it."""
    if disk.connection:
        _get_transport(disk).disconnect(host, server, disk)


def disconnect_others(host: Hypervisor, server: str, keep: Sequence[Disk]) -> None:
    """End an inactive guest's connections that were replaced, or left by a failed cleanup. Failures are logged."""
    disks = [disk for disk in keep if disk.connection]
    links = {block_connections.get_link(host, server, disk) for disk in disks}
    for known in block_connections.list_all(host, server):
        if block_connections.get_link(host, server, known.disk) not in links:
            with errors.log_cleanup_failure(f"The connection of volume {known.disk.volume_id}"):
                block_volumes.disconnect(host, server, known.disk)
    mounts = [_get_nfs_reference(host, server, disk) for disk in disks if disk.connection_type == "nfs"]
    for reference in shared_connections.list_references(host, server, "*"):
        if reference in mounts or reference.marker.suffix.startswith(".share-"):
            continue
        with errors.log_cleanup_failure(f"The connection {reference.marker.name}"):
            if reference.is_mount:
                shared_connections.unmount(host, reference)
            elif not keep:  # an earlier release has counted one device twice
                reference.forget()


def is_block_volume(disk: Disk) -> bool:
    """Return whether os-brick connects the disk."""
    return bool(disk.connection) and disk.connection_type not in _TRANSPORTS


def adopt(host: Hypervisor, server: str, disk: Disk, path: str | None) -> None:
    """Record that nova-compute has connected a volume, so that `disconnect` ends it.

    path: its file, or the device of an active guest. That of an inactive guest may now belong to another volume.
    """
    _get_transport(disk).adopt(host, server, disk, path)


def rescan(host: Hypervisor, server: str, disk: Disk) -> None:
    """Make the host detect the new size of an extended volume."""
    _get_transport(disk).rescan(host, server, disk)


def _connect_local(host: Hypervisor, server: str, disk: Disk) -> Drive:
    path = Path(disk.connection_data["device_path"])
    return Drive("volume", str(path), _get_format(disk), type="block" if path.is_block_device() else "file")


def _connect_rbd(host: Hypervisor, server: str, disk: Disk) -> Drive:
    """Return the network disk definition for a Ceph RBD volume. QEMU connects to the volume directly.

    The operator must have stored the Ceph key as a libvirt secret.
    """
    data, auth = disk.connection_data, None
    secret = data.get("secret_uuid") or host.settings.rbd_secret_uuid
    if data.get("auth_enabled") or secret:
        user = data.get("auth_username") or host.settings.rbd_user
        if not (user and secret):
            raise OSError("Ceph needs a user and a secret: set rbd_user and rbd_secret_uuid")
        auth = (user, "ceph", secret)
    monitors = tuple(zip(data.get("hosts") or (), map(str, data.get("ports") or ()), strict=False))
    return Drive("volume", data["name"], type="network", protocol="rbd", hosts=monitors, auth=auth)


def _mount_nfs(host: Hypervisor, server: str, disk: Disk) -> Drive:
    data, configured = disk.connection_data, host.settings.nfs_mount_options
    try:
        options = [*(("-o", configured) if configured else ()), *shlex.split(data.get("options") or "")]
    except ValueError as error:
        raise OSError(f"Cinder's mount options for the NFS export cannot be read: {str(error).lower()}") from None
    point = shared_connections.mount(
        host, _get_nfs_reference(host, server, disk), data["export"], "-t", "nfs", *options
    )
    return Drive("volume", str(point / data["name"]), _get_format(disk))


def _adopt_nfs(host: Hypervisor, server: str, disk: Disk, path: str | None) -> None:
    if path and shared_connections.is_named_after(Path(path).parent, disk.connection_data["export"]):
        _get_nfs_reference(host, server, disk).record(str(Path(path).parent))


def _unmount_nfs(host: Hypervisor, server: str, disk: Disk) -> None:
    shared_connections.unmount(host, _get_nfs_reference(host, server, disk))


def _get_nfs_reference(host: Hypervisor, server: str, disk: Disk) -> ConnectionReference:
    data = disk.connection_data
    return ConnectionReference.for_device(
        host, data["export"], server, data["name"].partition(".")[0]
    )  # a snapshot adds a suffix to the name


def _get_format(disk: Disk) -> str:
    return "qcow2" if disk.connection_data.get("format") == "qcow2" else "raw"


_TRANSPORTS: Final = {
    "local": _Transport(_connect_local),
    "rbd": _Transport(_connect_rbd),
    "nfs": _Transport(_mount_nfs, _unmount_nfs, adopt=_adopt_nfs),
}
_OS_BRICK: Final = _Transport(
    block_volumes.connect,
    block_volumes.disconnect,
    block_volumes.rescan,
    os_brick_volumes.format_luks,
    block_volumes.adopt,
    block_volumes.reconnect,
)


def _get_transport(disk: Disk) -> _Transport:
    return _TRANSPORTS.get(disk.connection_type, _OS_BRICK)
