"""Connects volumes to a host according to their `driver_volume_type`. Formats are never probed."""

from __future__ import annotations

import platform
import shlex
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from kilonova.bus.guest import Disk
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage import os_brick_volumes, shared_connections
from kilonova.virt.libvirt.storage.prepared_disk import Drive
from kilonova.virt.libvirt.storage.shared_connections import ConnectionReference


def _noop(host: Hypervisor, server: str, disk: Disk) -> None:
    """Do nothing, for volume types that need no state on the host."""


@dataclass(frozen=True, slots=True)
class _Transport:
    """The idempotent connect, disconnect and rescan functions of one volume type."""

    connect: Callable[[Hypervisor, str, Disk], Drive]
    disconnect: Callable[[Hypervisor, str, Disk], None] = _noop
    rescan: Callable[[Hypervisor, str, Disk], None] = _noop


def get_connector(host: Hypervisor) -> dict[str, Any]:
    """Return the host's volume connector properties for Cinder."""
    base = {"host": host.name, "ip": host.settings.my_ip, "platform": platform.machine(), "os_type": sys.platform}
    return base | {"multipath": False} | os_brick_volumes.get_connector_properties(host)


def connect(host: Hypervisor, server: str, disk: Disk) -> Drive:
    """Connect a volume to the host for a guest, and return its drive. Raises OSError or SubprocessError."""
    if not disk.connection:
        raise OSError(f"volume {disk.volume_id} has no connection")
    if disk.connection_data.get("encrypted"):
        raise OSError(f"volume {disk.volume_id} is encrypted, which this driver does not support")
    return replace(
        _get_transport(disk).connect(host, server, disk),
        disk=disk,
        read_only=disk.connection_data.get("access_mode") == "ro",
        shareable=bool(disk.connection.get("multiattach")),
    )


def disconnect(host: Hypervisor, server: str, disk: Disk) -> None:
    """End a guest's use of a volume. The host stays connected while other guests need it."""
    if disk.connection:
        _get_transport(disk).disconnect(host, server, disk)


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
    options = [*(("-o", configured) if configured else ()), *shlex.split(data.get("options") or "")]
    point = shared_connections.mount(
        host, _get_nfs_reference(host, server, disk), data["export"], "-t", "nfs", *options
    )
    return Drive("volume", str(point / data["name"]), _get_format(disk))


def _unmount_nfs(host: Hypervisor, server: str, disk: Disk) -> None:
    shared_connections.unmount(_get_nfs_reference(host, server, disk))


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
    "nfs": _Transport(_mount_nfs, _unmount_nfs),
}
_OS_BRICK: Final = _Transport(os_brick_volumes.connect, os_brick_volumes.disconnect, os_brick_volumes.rescan)


def _get_transport(disk: Disk) -> _Transport:
    return _TRANSPORTS.get(disk.connection_type, _OS_BRICK)
