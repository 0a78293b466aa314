"""A disk that is ready on the host: what the modules for storage hand to those that write a domain's XML."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

from kilonova.bus.guest import Disk

Role = Literal["root", "ephemeral", "swap", "config", "volume", "rescue", "kernel", "ramdisk"]


@dataclass(frozen=True, slots=True)
class Drive:
    """Where QEMU finds the data of a disk.

    source: a path, or the name of a network disk. format: stated, never probed. disk: its entry in the guest's spec,
    with device name, bus, boot index and volume id. protocol, hosts (name, port) and auth (user, type of the secret,
    its uuid in libvirt): of a network disk.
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
