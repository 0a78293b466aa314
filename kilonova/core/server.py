"""Immutable records of a server and its faults, block devices and shares, used by database and API code."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from typing import Any, Final

import msgspec

from kilonova.core import states

STRICT_HARDWARE: Final = "strict_hardware"
"""The key of `system_metadata` that is set on new servers: see `Server.strict_hardware`."""
DISK_POOL: Final = "disk_pool"
"""The key of `system_metadata` that names the storage pool with the server's local disks, if they are in one."""
EC2_ID_PREFIX: Final = "ec2_id_"
"""Followed by the UUID of a server from Nova or of its image, a key of `system_metadata` with its number in EC2 ids.

The value is empty for a server that had none.
"""
SET_ASIDE: Final = "kilonova_set_aside"
"""The key of `system_metadata` that names a host which could not adopt the server's guest from Nova."""
TPM_SECRET: Final = "vtpm_secret_uuid"
"""The key of `system_metadata` with the id of the TPM's passphrase in the key manager. Only Nova reads it."""
OWNER_USER_NAME: Final = "owner_user_name"
OWNER_PROJECT_NAME: Final = "owner_project_name"


class Server(msgspec.Struct, frozen=True, kw_only=True):
    """One row of the table `instances`; the fields are its columns in their order.

    Memory is in MiB, disks are in GiB.
    network_info: a list of vifs (`compute.servers.network.port_binding`).
    flavor: a FlavorSpec as a map.
    owner: see `core.owners`.
    """

    id: int = 0
    uuid: str
    version: int = 1
    project_id: str
    user_id: str
    display_name: str
    display_description: str | None = None
    hostname: str
    vm_state: str = states.BUILDING
    task_state: str | None = "scheduling"
    power_state: int = states.NOSTATE
    progress: int = 0
    host: str | None = None
    node: str | None = None
    launched_on: str | None = None
    compute_id: str | None = None
    availability_zone: str | None = None
    image_ref: str = ""
    kernel_id: str = ""
    ramdisk_id: str = ""
    instance_type_id: int
    memory_mb: int
    vcpus: int
    root_gb: int
    ephemeral_gb: int = 0
    reservation_id: str
    launch_index: int = 0
    key_name: str | None = None
    key_data: str | None = None
    locked_by: str | None = None
    locked_reason: str | None = None
    os_type: str | None = None
    architecture: str | None = None
    root_device_name: str | None = None
    access_ip_v4: str | None = None
    access_ip_v6: str | None = None
    config_drive: bool = False
    auto_disk_config: bool = False
    disable_terminate: bool = False
    hidden: bool = False
    launched_at: datetime | None = None
    terminated_at: datetime | None = None
    deleted: bool = False
    deleted_at: datetime | None = None
    metadata: dict[str, str] = {}
    system_metadata: dict[str, Any] = {}
    flavor: dict[str, Any]
    network_info: list[dict[str, Any]] = []
    security_groups: list[str] = []
    attachments: list[dict[str, Any]] = []
    created_at: datetime
    updated_at: datetime | None = None
    owner: str | None = None

    @property
    def status(self) -> str:
        """The status that the API shows."""
        return states.to_status(self.vm_state, self.task_state, deleted=self.deleted)

    @property
    def image_properties(self) -> dict[str, Any]:
        """The image's properties, as copied when the server was created."""
        return {key[6:]: value for key, value in self.system_metadata.items() if key.startswith("image_")}

    @property
    def is_imported(self) -> bool:
        """Whether Nova has created the server."""
        return EC2_ID_PREFIX + self.uuid in self.system_metadata

    @property
    def strict_hardware(self) -> bool:
        """Whether every setting of the guest's hardware is either applied or refused.

        Earlier releases ignored some settings. Their servers keep their hardware, and are not checked for these.
        """
        return STRICT_HARDWARE in self.system_metadata

    @property
    def is_set_aside(self) -> bool:
        """Whether its host could not adopt its guest from Nova."""
        return self.host is not None and self.system_metadata.get(SET_ASIDE) == self.host


def normalize_vifs(vifs: Iterable[dict[str, Any]]) -> None:
    """Add the keys that earlier releases did not store to vifs that have just been read.

    Only Neutron knows a missing `resources`: see `port_binding.with_resources`.
    """
    for vif in vifs:
        vif.setdefault("details", {})
        vif.setdefault("profile", {})


class ServerExtra(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One row of the table `instance_extra`: data of a server that few operations need.

    numa_topology: the topology fitted to its host, as JSON of `core.numa.serialization`; None before it is built.
    pci_requests: requests of its flavor, as JSON of `core.pci.requests`.
    """

    user_data: str | None = None
    personality: list[dict[str, str]] = []
    trusted_certs: list[str] | None = None
    keypairs: list[dict[str, str]] = []
    numa_topology: str | None = None
    pci_requests: str | None = None


class BlockDevice(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One row of the table `block_device_mapping`: the source and destination of a disk.

    volume_size: in GiB; of swap in MiB, as in Nova.
    file_name: the name that Nova has given to an ephemeral disk, if Kilonova would choose another one.
    """

    uuid: str
    source_type: str
    destination_type: str
    device_name: str | None = None
    boot_index: int | None = None
    volume_id: str | None = None
    snapshot_id: str | None = None
    image_id: str | None = None
    volume_size: int | None = None
    volume_type: str | None = None
    guest_format: str | None = None
    device_type: str | None = None
    disk_bus: str | None = None
    delete_on_termination: bool = False
    no_device: bool = False
    tag: str | None = None
    attachment_id: str | None = None
    connection_info: str | None = None
    file_name: str | None = None


class ServerShare(msgspec.Struct, frozen=True):
    """A Manila share that is attached to a server: one row of the table `share_mapping`.

    status: attaching, inactive (the server is off), active (mounted for its guest), detaching or error.
    access_to: the address or user that Manila's access rule allows; None until access is granted.
    """

    uuid: str
    instance_uuid: str
    share_id: str
    status: str
    tag: str
    export_location: str
    share_proto: str
    access_to: str | None = None


def boots_from_volume(devices: Iterable[BlockDevice]) -> bool:
    """Return whether the root disk among these block devices is a volume.

    The server's `image_ref` may be set even then.
    """
    return any(device.boot_index == 0 and device.destination_type == "volume" for device in devices)


class Fault(msgspec.Struct, frozen=True):
    """The last error of a server."""

    code: int
    message: str
    details: str | None
    host: str | None
    created_at: datetime
