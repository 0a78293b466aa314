"""The Drive type: a prepared disk, which the storage modules pass to the domain XML builders."""

from __future__ import annotations

from dataclasses import field
from typing import Literal

from kilonova.bus.guest import Disk
from kilonova.core.data_classes import dataclass

Role = Literal["root", "ephemeral", "swap", "config", "volume", "rescue", "kernel", "ramdisk"]


@dataclass(frozen=True, slots=True)
class Drive:
    """A disk that is ready on the host, with the location where QEMU finds its data.

    source: a path, or the name of a network disk.
    format: always explicit, never probed.
    disk: its entry in the guest's spec, with device name, bus, boot index and volume id. protocol, hosts (name, port)
        and auth (user, secret type, libvirt secret UUID): for network disks.
    luks_secret: the UUID of the libvirt secret with which QEMU decrypts it.
    native_io: use Linux's asynchronous I/O, if the cache mode allows it.
    """

    role: Role
    source: str
    format: str = "raw"
    disk: Disk = field(default_factory=Disk)
    type: Literal["file", "block", "network"] = "file"
    device: str = "disk"
    read_only: bool = False
    shareable: bool = False
    protocol: str | None = None
    hosts: tuple[tuple[str, str], ...] = ()
    auth: tuple[str, str, str] | None = None
    luks_secret: str | None = None
    native_io: bool = False
