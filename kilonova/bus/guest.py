"""The specification of a guest for its hypervisor: size, image, disks and network interfaces.

These structs are parts of RPC messages (`bus.calls`), so they may gain only optional fields.
"""

from __future__ import annotations

from typing import Any, Literal

import msgspec

from kilonova.core.pci.mdev import MediatedDevice
from kilonova.core.pci.requests import PciRequest

Version = Literal["original", "copy"]
"""The two guests of a server from its resize or cold migration until that is confirmed or reverted."""
Role = Version | Literal["kept"]
"""A guest's role in a resize. "kept" is the original after the resize was reverted or undone."""


def format_mark(migration: str, role: Role) -> str:
    """Return the mark with which a host records a guest's role in a resize or cold migration."""
    return f"{migration}.{role}"


class Image(msgspec.Struct, frozen=True, omit_defaults=True):
    """A guest's image. id: empty if it has none. properties: as they were when the server was created."""

    id: str = ""
    properties: dict[str, Any] = {}


class Disk(msgspec.Struct, frozen=True, omit_defaults=True):
    """A disk of a guest: a volume or a local disk.

    size: in GiB, or in MiB for swap.
    source: "volume", or "image" or "blank" for a local disk.
    device: the name that the user sees, such as /dev/vdb.
    format: for a blank disk, "swap" or a file system.
    connection: the volume service's connection_info.
    device_type: one of `core.image_properties.DEVICE_TYPES`, such as "cdrom".
    file_name: the name of an ephemeral disk in its back end, if Nova has chosen it.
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
    device_type: str | None = None
    file_name: str | None = None

    @property
    def connection_type(self) -> str:
        """The protocol by which hosts connect to the volume, such as "iscsi"."""
        return str((self.connection or {}).get("driver_volume_type", ""))

    @property
    def connection_data(self) -> dict[str, Any]:
        """The connection's parameters. Cinder attachments have them at the top level instead of under "data"."""
        connection = self.connection or {}
        return connection.get("data") or connection


class FixedIp(msgspec.Struct, frozen=True, omit_defaults=True):
    """A fixed IP address of a network interface."""

    address: str
    subnet_id: str = ""
    version: int = 4


class VifNetwork(msgspec.Struct, frozen=True, omit_defaults=True):
    """The network of an interface. mtu: in bytes; None if the network service reports none."""

    id: str = ""
    label: str = ""
    mtu: int | None = None


class Vif(msgspec.Struct, frozen=True, omit_defaults=True):
    """A network interface of a guest. Its id is the port's id.

    vnic_type, vif_type, details and profile are the port's `binding:` attributes. `details` describes how it is plugged
    (bridge, OVS, VLAN), and `profile` names the host device that it uses.

    pci_request: the kind of PCI function that an SR-IOV or vDPA port claims; None if an administrator has assigned one.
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
    pci_request: PciRequest | None = None

    @property
    def pci_slot(self) -> str:
        """The address of the host's PCI function that the port uses; empty if it has none."""
        return "" if self.vnic_type == "normal" else str(self.profile.get("pci_slot") or "").lower()


class Share(msgspec.Struct, frozen=True, omit_defaults=True):
    """A file share that the host mounts and exposes to the guest through virtiofs, under its tag.

    protocol: NFS or CEPHFS.
    export: the export location from the shared file system service.
    user, key: the credentials for CEPHFS.
    """

    id: str
    tag: str
    protocol: str
    export: str
    user: str | None = None
    key: str | None = None


class DeviceAddress(msgspec.Struct, frozen=True):
    """The bus address of a device inside a guest, for the guest's device metadata.

    device: a port id, or the `device` of a tagged disk.
    bus: pci, scsi, ide or usb.
    address: the PCI address, such as 0000:00:05.0.
    """

    device: str
    bus: str
    address: str | None = None


class GuestSpec(msgspec.Struct, frozen=True, omit_defaults=True):
    """The complete specification of a guest. Memory and swap are in MiB, disks in GiB.

    disks: all disks, including the root disk, ephemeral disks and swap. The flavor limits the sizes of those three.
    numa_topology: the NUMA cells that the agent claimed for the guest, serialized by `core.numa.serialization`.
    pci_devices: the addresses of the claimed PCI devices.
    unmanaged_pci_devices: those among them that stay bound to their host driver (`managed` is false).
    mdevs: the claimed mediated devices, such as vGPUs. The driver creates those that do not exist.
    accelerators: the devices that Cyborg bound to the guest, with their attach handles.
    shares: the file shares to mount before the guest starts.
    existing: the guest has run before, so a missing root disk is an error and must not be recreated.
    addresses: the bus addresses of the guest's devices. A driver that knows them sets them when it requests the config
        drive.
    strict: every setting must be applied or refused; see `Server.strict_hardware`.
    trusted_certs: the certificates against which the image must be verified. Set only for a build or a rebuild.
    instance_name: the name that the API shows as `OS-EXT-SRV-ATTR:instance_name`; empty if it is about to change.
    user_name, project_name: the names of the owner when the server was created; empty if unknown.
    disk_pool: the storage pool that has the guest's local disks; empty if they are files on its host.
    replaces_disks: the guest gets new local disks, so those of an earlier guest in a storage pool must not be used.
    temporary_image: the image is deleted when the guest runs, so its root disk must not depend on the image service.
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
    unmanaged_pci_devices: tuple[str, ...] = ()
    strict: bool = False
    trusted_certs: tuple[str, ...] = ()
    mdevs: tuple[MediatedDevice, ...] = ()
    instance_name: str = ""
    user_name: str = ""
    project_name: str = ""
    disk_pool: str = ""
    replaces_disks: bool = False
    temporary_image: bool = False

    @property
    def kept_pool(self) -> str:
        """The storage pool in which the guest's local disks must already exist; empty if there is none."""
        return "" if self.replaces_disks else self.disk_pool
