"""A guest as a hypervisor needs to know it: its size, image, disks and network interfaces.

The structs are parts of messages (`bus.calls`), so they grow by optional fields only.
"""

from __future__ import annotations

from typing import Any, Literal

import msgspec

from kilonova.core.pci.requests import PciRequest

Version = Literal["original", "copy"]
"""The two guests of a server from its resize or cold migration until that is confirmed or reverted."""


class Image(msgspec.Struct, frozen=True, omit_defaults=True):
    """An image of the image service. properties: as they were when the server was made. Without id: there is none."""

    id: str = ""
    properties: dict[str, Any] = {}


class Disk(msgspec.Struct, frozen=True, omit_defaults=True):
    """A disk of a guest. size in GiB, of swap in MiB.

    source: "volume" for a volume, else "image" or "blank" for a disk on the host itself. device: the name that the
    user sees, as /dev/vdb. format: of a blank disk, "swap" or a file system. connection: the volume service's
    connection_info.
    """

    source: str = "volume"
    device: str | None = None
    volume_id: str | None = None
    image_id: str | None = None
    size: int | None = None
    boot_index: int | None = None
    bus: str | None = None
    connection: dict[str, Any] | None = None
    tag: str | None = None
    format: str | None = None

    @property
    def connection_type(self) -> str:
        """How hosts reach the volume, as "iscsi"."""
        return str((self.connection or {}).get("driver_volume_type", ""))

    @property
    def connection_data(self) -> dict[str, Any]:
        """The parameters of the connection. Cinder's attachments have them beside the type, and not under "data"."""
        connection = self.connection or {}
        return connection.get("data") or connection


class FixedIp(msgspec.Struct, frozen=True, omit_defaults=True):
    """An address of an interface."""

    address: str
    subnet_id: str = ""
    version: int = 4


class VifNetwork(msgspec.Struct, frozen=True, omit_defaults=True):
    """The network behind an interface. mtu in bytes, None where the network service names none."""

    id: str = ""
    label: str = ""
    mtu: int | None = None


class Vif(msgspec.Struct, frozen=True, omit_defaults=True):
    """A network interface of a guest; its id is the port's.

    vnic_type, vif_type, details and profile are the port's `binding:` attributes: details say how it is plugged in
    (bridge, OVS or not, VLAN), profile which device of the host it uses.
    """

    id: str
    mac: str = ""
    network: VifNetwork = VifNetwork()
    fixed_ips: tuple[FixedIp, ...] = ()
    vnic_type: str = "normal"
    vif_type: str | None = None
    details: dict[str, Any] = {}
    profile: dict[str, Any] = {}
    tag: str | None = None


class Share(msgspec.Struct, frozen=True, omit_defaults=True):
    """A share that the host mounts, and the guest finds through virtiofs under its tag.

    protocol: NFS or CEPHFS. export: the address to mount, as the shared file system service names it. user, key: of
    CEPHFS.
    """

    id: str
    tag: str
    protocol: str
    export: str
    user: str | None = None
    key: str | None = None


class DeviceAddress(msgspec.Struct, frozen=True):
    """Where a guest finds a device, for its metadata. device: the id of a port, or the `device` of a tagged disk.

    bus: pci, scsi, ide or usb. address: on the PCI bus, as 0000:00:05.0.
    """

    device: str
    bus: str
    address: str | None = None


class GuestSpec(msgspec.Struct, frozen=True, omit_defaults=True):
    """The whole guest. Memory and swap in MiB, disks in GiB.

    disks: each disk, also the root disk, ephemeral disks and swap, whose sizes the flavor limits.
    numa_topology (a text of `core.numa.wire`) and pci_devices (addresses) are what the agent has claimed for it;
    accelerators, what the accelerator service has bound to it, with its handles. shares: mounted before it starts.
    existing: the guest has run before, so a missing root disk is an error and must not be created anew.
    addresses: set by a driver that knows them when it asks for the config drive.
    """

    uuid: str
    name: str
    hostname: str
    project_id: str
    user_id: str
    vcpus: int
    memory_mb: int
    root_gb: int
    ephemeral_gb: int = 0
    swap_mb: int = 0
    image: Image = Image()
    flavor: dict[str, Any] = {}
    vifs: tuple[Vif, ...] = ()
    disks: tuple[Disk, ...] = ()
    metadata: dict[str, str] = {}
    admin_password: str | None = None
    user_data: str | None = None
    key_data: str | None = None
    config_drive: bool = False
    pci_requests: tuple[PciRequest, ...] = ()
    numa_topology: str = ""
    pci_devices: tuple[str, ...] = ()
    accelerators: tuple[dict[str, Any], ...] = ()
    shares: tuple[Share, ...] = ()
    existing: bool = False
    addresses: tuple[DeviceAddress, ...] = ()
