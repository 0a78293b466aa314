"""The support matrix: what the libvirt driver does with each request field, extra spec and image property of Nova.

A name is in `domain_xml.properties` if it becomes domain XML, and else in one of the tables here.
`docs/reference/guest-hardware.md` is generated from all of them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from kilonova.bus.guest import GuestSpec, Vif
from kilonova.core.data_classes import dataclass
from kilonova.core.image_properties import is_true
from kilonova.core.pci import mdev, ports
from kilonova.virt.driver import GuestAborted
from kilonova.virt.libvirt.domain_xml.host_devices import get_encryption_model
from kilonova.virt.libvirt.domain_xml.properties import read_setting


@dataclass(frozen=True, slots=True)
class Entry:
    """Space-separated names of settings, and what they do."""

    names: str
    meaning: str


@dataclass(frozen=True, slots=True)
class Absent:
    """A feature that the driver does not have.

    names: the space-separated settings that concern it.
    when: the values that request it.
    is_requested: tests a guest for these values.
    of_devices: the test depends on the devices that the host has claimed for the guest.
    """

    feature: str
    names: str
    when: str
    is_requested: Callable[[GuestSpec], object]
    of_devices: bool = False


def check(spec: GuestSpec, *, devices: bool = True) -> None:
    """Raise GuestAborted if a guest requests an absent feature. Guests of earlier releases keep running without it.

    devices: also check the devices that the host has claimed.
    """
    for row in ABSENT if spec.strict else ():
        if (devices or not row.of_devices) and row.is_requested(spec):
            raise GuestAborted(reason=f"The libvirt driver does not support {row.feature} ({row.when}).")


def _is_enabled(name: str) -> Callable[[GuestSpec], bool]:
    return lambda spec: is_true(read_setting(spec, f"hw:{name}")) or is_true(read_setting(spec, f"hw_{name}"))


def _lacks_mediated_device(spec: GuestSpec) -> bool:
    requested = "VGPU" in mdev.list_requested_classes(spec.flavor.get("extra_specs") or {})
    return (requested and not spec.mdevs) or any(
        row.get("attach_handle_type") == "MDEV" and not row.get("attach_handle_uuid") for row in spec.accelerators
    )


def _lacks_pci_device(vif: Vif) -> bool:
    return vif.vnic_type != "normal" and not (vif.vnic_type in ports.ALL_VNIC_TYPES and vif.pci_slot)


# fmt: off
ABSENT: Final = (
    Absent("hardware ports other than SR-IOV, vDPA and accelerator functions", "binding:vnic_type",
           f"a port's vnic_type is none of normal, {', '.join(ports.ALL_VNIC_TYPES)}, or it has no function",
           lambda spec: any(map(_lacks_pci_device, spec.vifs)), of_devices=True),
    Absent("Intel TDX", "", "the model of memory encryption is intel-tdx",
           lambda spec: get_encryption_model(spec) == "intel-tdx"),
    Absent("encrypted local disks",
           "hw:ephemeral_encryption hw_ephemeral_encryption hw:ephemeral_encryption_format "
           "hw_ephemeral_encryption_format hw_ephemeral_encryption_secret_uuid",
           "hw:ephemeral_encryption or hw_ephemeral_encryption is true", _is_enabled("ephemeral_encryption")),
    Absent("persistent memory", "hw:pmem", "hw:pmem is set", lambda spec: read_setting(spec, "hw:pmem")),
    Absent("mediated devices of other providers", "resources:VGPU",
           "a VGPU is not from [devices] enabled_mdev_types, or Cyborg binds a mediated device without a UUID",
           _lacks_mediated_device, of_devices=True),
    Absent("containers and paravirtualized guests", "hw_vm_mode", "hw_vm_mode is not hvm",
           lambda spec: read_setting(spec, "hw_vm_mode") not in (None, "hvm")),
)

REQUEST_FIELDS: Final = (
    Entry("device_type",
          "`disk`, `cdrom`, `floppy` or `lun`; `fs` gives a disk. A LUN must be a block device on the host, such as an "
          "iSCSI volume, and is on the SCSI bus. Unset: `cdrom` for a root disk made from an ISO image, else `disk`."),
    Entry("disk_bus", "The bus of a block device. `xen`, `lxc` and `uml` count as unset. CD-ROMs cannot be on virtio."),
    Entry("boot_index", "The firmware's boot order."),
    Entry("device_name", "The position of a disk on its bus, such as the third for `/dev/vdc`."),
    Entry("guest_format", "The file system of a blank local disk: ext2, ext3, ext4, xfs, vfat, ntfs or swap."),
    Entry("tag", "Names a disk or an interface in the guest's device metadata, with its bus address."),
    Entry("config_drive", "A CD-ROM with the server's metadata, keys, user data, password and `personality` files."),
)

OTHER_EFFECTS: Final = (
    Entry("hw:cpu_policy hw_cpu_policy hw:cpu_thread_policy hw_cpu_thread_policy hw:cpu_dedicated_mask "
          "hw:emulator_threads_policy", "CPU pinning."),
    Entry("hw:numa_nodes hw_numa_nodes hw:numa_cpus.N hw_numa_cpus.N hw:numa_mem.N hw_numa_mem.N", "NUMA cells."),
    Entry("hw:mem_page_size hw_mem_page_size", "Huge pages."),
    Entry("pci_passthrough:alias hw:pci_numa_affinity_policy hw_pci_numa_affinity_policy", "PCI passthrough."),
    Entry("accel:device_profile", "PCI devices and mediated devices from Cyborg."),
    Entry("hw:mem_encryption hw_mem_encryption hw:mem_encryption_model hw_mem_encryption_model",
          "`launchSecurity` for AMD SEV, SEV-ES or SEV-SNP; the first two also lock the memory."),
    Entry("trusted_image_certificates img_signature img_signature_hash_method img_signature_key_type "
          "img_signature_certificate_uuid", "Image [verification](../admin/encryption.md#image-signatures)."),
    Entry("hw:tpm_secret_security", "Who has the [key of the TPM](../admin/encryption.md#emulated-tpms)."),
    Entry("kernel_id ramdisk_id", "Direct kernel boot."),
    Entry("img_config_drive", "`mandatory` adds a config drive."),
    Entry("img_block_device_mapping img_bdm_v2 img_mappings img_root_device_name", "The server's block devices."),
    Entry("hw_rescue_device hw_rescue_bus",
          "A rescue image with either of them is added as the last disk, and the guest keeps its hardware. Another "
          "rescue image becomes the first disk, and chooses the machine type, firmware and device models."),
    Entry("os_admin_user", "The user whose password the guest agent sets."),
    Entry("os_require_quiesce", "A snapshot fails unless the guest agent freezes the file systems."),
    Entry("os_shutdown_timeout", "Seconds to shut down, instead of `[DEFAULT] shutdown_timeout`; at most 500."),
    Entry("img_hv_type img_hv_requested_version group_policy resources:CLASS trait:NAME capabilities:KEY "
          "aggregate_instance_extra_specs:KEY", "The choice of the host."),
)

IGNORED: Final = (
    Entry("hw_disk_type img_linked_clone img_version vmware:hw_version vmware:storage_policy " + " ".join(
          f"quota:{resource}_{limit}" for resource in ("cpu", "memory", "disk_io", "vif")
          for limit in ("limit", "reservation", "shares_level", "shares_share")), "They are for VMware."),
    Entry("OS-DCF:diskConfig hw_auto_disk_config hw_device_id hw_ipxe_boot img_bittorrent img_cache_in_nova "
          "img_compression_level img_owner_id img_use_agent os_skip_agent_inject_files_at_boot "
          "os_skip_agent_inject_ssh", "They are for drivers that Nova has removed."),
    Entry("hw_rng_model", "Its only value is the default, virtio."),
    Entry("os_distro", "Nova derives device models from it only if the optional libosinfo is installed."),
)
# fmt: on
