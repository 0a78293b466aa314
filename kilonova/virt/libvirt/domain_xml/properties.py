"""The table that maps flavor extra specs and image properties to domain XML.

The libvirt driver reads extra specs and image properties only through this table, so every value is validated.
`docs/reference/guest-hardware.md` is generated from the table.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec
from kilonova.virt.driver import GuestAborted
from kilonova.virt.libvirt.domain_xml.elements import put
from kilonova.virt.libvirt.domain_xml.property_values import Values, flag, matching, number, one_of


@dataclass(frozen=True, slots=True)
class Property:
    """A guest hardware setting that comes from flavor extra specs or image properties.

    names: space-separated extra specs (with a colon) and image properties; the first that is set wins.
    becomes: the XPath in the domain XML that receives the value.
    """

    names: str
    values: Values
    becomes: str
    meaning: str
    default: str | None = None

    def get_value(self, spec: GuestSpec) -> Any:
        """Return the guest's value of this property, else the default, else None.

        Raises GuestAborted if the value is invalid.
        """
        for name in self.names.split():
            source = (spec.flavor.get("extra_specs") or {}) if ":" in name else spec.image.properties
            if source.get(name) not in (None, ""):
                return self._parse(name, str(source[name]).strip())
        return None if self.default is None else self.values.parse(self.default)

    def _parse(self, name: str, text: str) -> Any:
        try:
            return self.values.parse(text)
        except (KeyError, ValueError):
            raise GuestAborted(reason=f"{name} is {text[:60]!r}; valid values: {self.values.description}.") from None


def apply(rows: Iterable[Property], spec: GuestSpec, element: ET.Element) -> None:
    """Write the guest's value of each hardware property in `rows` to the property's XPath below `element`."""
    for row in rows:
        put(element, row.becomes, row.get_value(spec))


BUSES: Final = one_of("virtio", "scsi", "sata", "ide", "usb")
_LEVELS: Final = ("sockets", "cores", "threads")

# fmt: off
# -- rows that the XML builders combine with other rows or with options

MACHINE: Final = Property(
    "hw_machine_type", matching(r"pc|q35|pc-(i440fx|q35)-[a-z0-9.]+", "pc, q35, or a version such as pc-q35-7.2"),
    "os/type/@machine", "Chipset. Unset: q35 if secure boot or an IOMMU needs it, else `[libvirt] hw_machine_type`.")
FIRMWARE: Final = Property("hw_firmware_type", one_of("bios", "uefi"), "os/@firmware", "Firmware.", "bios")
STATELESS: Final = Property(
    "hw_firmware_stateless", flag(), "os/loader/@stateless", "UEFI forgets its variables when the guest stops.")
SECURE_BOOT: Final = Property(
    "os:secure_boot os_secure_boot", one_of("required", "optional", "disabled"), "os/firmware/feature",
    "Secure boot with the distribution's keys. `required` implies UEFI; `optional` enables it for UEFI on q35.")
COMMAND_LINE: Final = Property(
    "os_command_line", matching(r"[ -~]*", "printable ASCII"), "os/cmdline",
    "Kernel arguments of an image with a `kernel_id`.", "root=/dev/vda console=tty0 console=ttyS0")
OS_TYPE: Final = Property(
    "os_type", Values("any text", str.lower), "features/hyperv",
    "`windows` gets a clock in local time and, with KVM, Hyper-V enlightenments.")
TOPOLOGY: Final = tuple(
    Property(f"hw:cpu_{level} hw_cpu_{level}", number(1), f"cpu/topology/@{level}", f"Preferred number of {level}.")
    for level in _LEVELS)
TOPOLOGY_LIMITS: Final = tuple(
    Property(f"hw:cpu_max_{level} hw_cpu_max_{level}", number(1), f"cpu/topology/@{level}", f"Limit of {level}.")
    for level in _LEVELS)
REALTIME: Final = Property("hw:cpu_realtime", flag(), "cputune/vcpusched", "FIFO scheduling and locked memory.")
REALTIME_MASK: Final = Property(
    "hw_cpu_realtime_mask hw:cpu_realtime_mask", matching(r"[0-9,^ -]+", "CPUs, such as ^0 or 2-3"),
    "cputune/vcpusched/@vcpus", "The guest CPUs that are realtime. Unset: all.")
DISK_BUS: Final = Property("hw_disk_bus", BUSES, "devices/disk/target/@bus", "Bus of disks that name none.", "virtio")
CDROM_BUS: Final = Property(
    "hw_cdrom_bus", one_of("scsi", "sata", "ide", "usb"), "devices/disk/target/@bus",
    "Bus of CD-ROMs, such as the config drive. Unset: ide on pc, scsi on q35.")
SCSI_MODEL: Final = Property(
    "hw_scsi_model", one_of("virtio-scsi", "lsilogic", "lsisas1068", "lsisas1078", "vmpvscsi"),
    "devices/controller[@type='scsi']/@model", "SCSI controller. Unset: virtio-scsi, if a disk needs one.")
VIF_MODEL: Final = Property(
    "hw_vif_model", one_of("virtio", "e1000", "e1000e", "rtl8139", "ne2k_pci", "pcnet", "vmxnet3"),
    "devices/interface/model/@type", "Model of network interfaces.", "virtio")
MULTIQUEUE: Final = Property(
    "hw:vif_multiqueue_enabled hw_vif_multiqueue_enabled", flag(), "devices/interface/driver/@queues",
    "Virtio interfaces have a queue for each CPU, up to `[libvirt] max_queues`.")
PACKED_RING: Final = Property(
    "hw:virtio_packed_ring hw_virtio_packed_ring", flag("on", None), "devices/interface/driver/@packed",
    "Virtio interfaces use packed queues.")
VIDEO_MODEL: Final = Property(
    "hw_video_model", one_of("vga", "virtio", "cirrus", "qxl", "bochs", "vmvga", "none"),
    "devices/video/model/@type", "Graphics card.", "vga")
VIDEO_RAM: Final = Property(
    "hw_video_ram", number(1), "devices/video/model/@vram", "MiB of video memory, if the flavor has a limit for it.")
VIDEO_RAM_LIMIT: Final = Property(
    "hw_video:ram_max_mb", number(), "devices/video/model/@vram", "Limit of `hw_video_ram`.")
POINTER: Final = Property(
    "hw_pointer_model", one_of(usbtablet="usb"), "devices/input[@type='tablet']",
    "A tablet, so that the pointer follows the mouse in VNC. Unset: only with KVM, since polling it costs CPU time.")
INPUT_BUS: Final = Property("hw_input_bus", one_of("usb", "virtio"), "devices/input/@bus", "A tablet and a keyboard.")
USB_MODEL: Final = Property(
    "hw:usb_model hw_usb_model", one_of("qemu-xhci", "nec-xhci", "none"), "devices/controller[@type='usb']/@model",
    "USB controller. Unset: qemu-xhci, if a device needs one.")
RNG: Final = Property("hw_rng:allowed", flag(), "devices/rng", "A virtio random number generator.", "true")
RNG_BYTES: Final = Property("hw_rng:rate_bytes", number(), "devices/rng/rate/@bytes", "Random bytes in each period.")
RNG_PERIOD: Final = Property("hw_rng:rate_period", number(), "devices/rng/rate/@period", "That period in milliseconds.")
GUEST_AGENT: Final = Property(
    "hw_qemu_guest_agent", flag(), "devices/channel", "A channel to the agent that sets passwords and freezes disks.")
TPM_VERSION: Final = Property(
    "hw:tpm_version hw_tpm_version", one_of("2.0", "1.2"), "devices/tpm/backend/@version",
    "An emulated TPM, on hosts with `[libvirt] swtpm_enabled`.")
TPM_MODEL: Final = Property(
    "hw:tpm_model hw_tpm_model", one_of("tpm-tis", "tpm-crb"), "devices/tpm/@model", "Its interface.", "tpm-tis")
IOMMU: Final = Property(
    "hw:viommu_model hw_viommu_model", one_of("intel", "virtio", auto="virtio"), "devices/iommu/@model", "An IOMMU.")

COMBINED: Final = (
    MACHINE, FIRMWARE, STATELESS, SECURE_BOOT, COMMAND_LINE, OS_TYPE, *TOPOLOGY, *TOPOLOGY_LIMITS, REALTIME,
    REALTIME_MASK, DISK_BUS, CDROM_BUS, SCSI_MODEL, VIF_MODEL, MULTIQUEUE, PACKED_RING, VIDEO_MODEL, VIDEO_RAM,
    VIDEO_RAM_LIMIT, POINTER, INPUT_BUS, USB_MODEL, RNG, RNG_BYTES, RNG_PERIOD, GUEST_AGENT, TPM_VERSION, TPM_MODEL,
    IOMMU,
)

# -- rows that need no other code: `apply` writes them to the domain, to each disk, or to each interface

DOMAIN_PROPERTIES: Final = (
    Property("hw:boot_menu hw_boot_menu", flag("yes", None), "os/bootmenu/@enable", "The firmware's boot menu."),
    Property("hw:pmu hw_pmu", flag("on", "off"), "features/pmu/@state", "Performance counters."),
    Property("hw:hide_hypervisor_id img_hide_hypervisor_id", flag("on", None), "features/kvm/hidden/@state",
             "Hides the signature of KVM."),
    Property("hw_time_hpet", flag("yes", "no"), "clock/timer[@name='hpet']/@present", "An HPET timer.", "false"),
    Property("hw:locked_memory hw_locked_memory", flag("", None), "memoryBacking/locked",
             "The host never swaps the guest's memory."),
    Property("hw:maxphysaddr_mode hw_maxphysaddr_mode", one_of("emulate", "passthrough"), "cpu/maxphysaddr/@mode",
             "Whether the width of physical addresses is given, or that of the host."),
    Property("hw:maxphysaddr_bits hw_maxphysaddr_bits", number(32, 52), "cpu/maxphysaddr/@bits", "The given width."),
    Property("hw_watchdog_action hw:watchdog_action", one_of("reset", "poweroff", "pause", "none", disabled=None),
             "devices/watchdog[@model='i6300esb']/@action", "A watchdog, and what it does to a guest that hangs."),
    Property("hw:sound_model hw_sound_model", one_of("ich6", "ich9", "ac97", "es1370", "sb16", "usb"),
             "devices/sound/@model", "A sound card."),
    Property("quota:cpu_shares", number(), "cputune/shares", "The guest's weight when CPUs are scarce."),
    Property("quota:cpu_period", number(), "cputune/period", "Microseconds of a period."),
    Property("quota:cpu_quota", number(-1), "cputune/quota", "Microseconds that each CPU may run in a period."),
)
DISK_PROPERTIES: Final = tuple(
    Property(f"quota:disk_{way}_{unit}_sec", number(), f"iotune/{way}_{unit}_sec", f"Limit of {way} {what} a second.")
    for unit, what in (("bytes", "bytes"), ("iops", "operations")) for way in ("read", "write", "total"))
INTERFACE_PROPERTIES: Final = tuple(
    Property(f"quota:vif_{way}_{limit}", number(), f"bandwidth/{way}/@{limit}", f"The {limit} {way} traffic in {unit}.")
    for way in ("inbound", "outbound") for limit, unit in (("average", "KiB/s"), ("peak", "KiB/s"), ("burst", "KiB")))
# fmt: on
