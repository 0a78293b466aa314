"""The table that maps flavor extra specs and image properties to domain XML.

The libvirt driver reads extra specs and image properties only through this table, so every value is validated.
It is the main part of the support matrix (`virt.libvirt.support_matrix`).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final
from xml.etree import ElementTree as ET

from kilonova.bus.guest import GuestSpec
from kilonova.core import image_properties
from kilonova.core.data_classes import dataclass
from kilonova.core.numa.cpu_topology import LEVELS
from kilonova.virt.driver import GuestAborted
from kilonova.virt.libvirt.domain_xml.elements import put
from kilonova.virt.libvirt.domain_xml.property_values import Values, flag, matching, number, one_of


@dataclass(frozen=True, slots=True)
class Property:
    """A guest hardware setting that comes from flavor extra specs or image properties.

    names: space-separated extra specs (with a colon) and image properties; the first that is set wins.
    becomes: the XPath in the domain XML that receives the value.
    lenient: earlier releases did not read it, so an invalid value counts as unset for their guests.
    """

    names: str
    values: Values
    becomes: str
    meaning: str
    default: str | None = None
    lenient: bool = False

    def get_value(self, spec: GuestSpec) -> Any:
        """Return the guest's value of this property, else the default, else None.

        Raises GuestAborted if the value is invalid.
        """
        for name in self.names.split():
            if (value := read_setting(spec, name)) not in (None, ""):
                return self._parse(spec, name, str(value).strip())
        return None if self.default is None else self.values.parse(self.default)

    def _parse(self, spec: GuestSpec, name: str, text: str) -> Any:
        try:
            return self.values.parse(text)
        except (KeyError, ValueError):
            if self.lenient and not spec.strict:
                return None
            raise GuestAborted(reason=f"{name} is {text[:60]!r}; valid values: {self.values.description}.") from None


def read_setting(spec: GuestSpec, name: str) -> Any:
    """Return the value of an extra spec or image property; None if it is not set."""
    if ":" in name or name == "hide_hypervisor_id":
        return (spec.flavor.get("extra_specs") or {}).get(name)
    given = spec.image.properties
    return image_properties.get_value(given if spec.strict else {name: given.get(name)}, name)  # without legacy names


def apply(rows: Iterable[Property], spec: GuestSpec, element: ET.Element) -> None:
    """Write the guest's value of each hardware property in `rows` to the property's XPath below `element`."""
    for row in rows:
        put(element, row.becomes, row.get_value(spec))


NO_GUEST_AGENT: Final = "its image does not have the property hw_qemu_guest_agent=yes"
BUSES: Final = one_of("virtio", "scsi", "sata", "ide", "usb")

# fmt: off
# -- rows that the XML builders combine with other rows or with options

ARCHITECTURE: Final = Property(
    "hw_emulation_architecture hw_architecture", one_of("x86_64", "i686"), "os/type/@arch",
    "CPU architecture. Others are not emulated.", "x86_64")
MACHINE: Final = Property(
    "hw_machine_type", matching(r"[a-z][a-z0-9._-]{0,63}", "pc, q35, or a version such as pc-q35-7.2"),
    "os/type/@machine", "Chipset. Unset: q35 if secure boot or an IOMMU needs it, else `[libvirt] hw_machine_type`.")
FIRMWARE: Final = Property("hw_firmware_type", one_of("bios", "uefi"), "os/@firmware", "Firmware.", "bios")
STATELESS: Final = Property(
    "hw_firmware_stateless", flag(), "os/loader/@stateless", "UEFI forgets its variables when the guest stops.")
SECURE_BOOT: Final = Property(
    "os:secure_boot os_secure_boot", one_of("required", "optional", "disabled"), "os/firmware/feature",
    "Secure boot with the distribution's keys. `required` implies UEFI; `optional` enables it for UEFI on q35.")
COMMAND_LINE: Final = Property(
    "os_command_line", matching(r"[ -~]*", "printable ASCII"), "os/cmdline",
    "Kernel arguments of an image with a `kernel_id`. Unset: the root disk and both consoles.")
OS_TYPE: Final = Property(
    "os_type", Values("linux, windows", str.lower), "features/hyperv",
    "`windows` gets a clock in local time and, with KVM, Hyper-V enlightenments.")
TOPOLOGY: Final = tuple(
    Property(f"hw:cpu_{level} hw_cpu_{level}", number(), f"cpu/topology/@{level}",
             f"Preferred number of {level}. An image with any preference replaces all of the flavor's.")
    for level in LEVELS)
TOPOLOGY_LIMITS: Final = tuple(
    Property(f"hw:cpu_max_{level} hw_cpu_max_{level}", number(), f"cpu/topology/@{level}",
             f"Limit of {level}. An image may lower the flavor's.")
    for level in LEVELS)
ADDRESS_MODE: Final = Property(
    "hw:maxphysaddr_mode hw_maxphysaddr_mode", one_of("emulate", "passthrough"), "cpu/maxphysaddr/@mode",
    "Whether the width of physical addresses is given, or that of the host.")
ADDRESS_BITS: Final = Property(
    "hw:maxphysaddr_bits hw_maxphysaddr_bits", number(32, 52), "cpu/maxphysaddr/@bits", "The width for `emulate`.")
HIDE_HYPERVISOR: Final = tuple(
    Property(name, flag("on", None), "features/kvm/hidden/@state", meaning) for name, meaning in (
        ("hw:hide_hypervisor_id", "Hides the signatures of KVM and Hyper-V."),
        ("hide_hypervisor_id", "The same, as an extra spec without a namespace."),
        ("img_hide_hypervisor_id", "The same, even if the flavor says false.")))
REALTIME: Final = Property("hw:cpu_realtime", flag(), "cputune/vcpusched", "FIFO scheduling and locked memory.")
REALTIME_MASK: Final = Property(
    "hw_cpu_realtime_mask hw:cpu_realtime_mask", matching(r"[0-9,^ -]+", "CPUs, such as ^0 or 2-3"),
    "cputune/vcpusched/@vcpus", "The guest CPUs that are realtime. Unset: all.")
DISK_BUS: Final = Property("hw_disk_bus", BUSES, "devices/disk/target/@bus", "Bus of disks that name none.", "virtio")
CDROM_BUS: Final = Property(
    "hw_cdrom_bus", one_of("scsi", "sata", "ide", "usb"), "devices/disk/target/@bus",
    "Bus of CD-ROMs, such as the config drive. Unset: ide on pc, scsi on q35.")
FLOPPY_BUS: Final = Property("hw_floppy_bus", one_of("fdc"), "devices/disk/target/@bus", "Bus of floppy disks.", "fdc")
SCSI_MODEL: Final = Property(
    "hw_scsi_model", one_of("virtio-scsi", "lsilogic", "lsisas1068", "lsisas1078", "vmpvscsi"),
    "devices/controller[@type='scsi']/@model", "SCSI controller. Unset: virtio-scsi, if a disk needs one.")
VIF_MODEL: Final = Property(
    "hw_vif_model", one_of("virtio", "e1000", "e1000e", "rtl8139", "ne2k_pci", "pcnet", "vmxnet3", "igb"),
    "devices/interface/model/@type", "Model of network interfaces. `igb` needs QEMU 8.0.", "virtio")
MULTIQUEUE: Final = Property(
    "hw:vif_multiqueue_enabled hw_vif_multiqueue_enabled", flag(), "devices/interface/driver/@queues",
    "Virtio interfaces have a queue for each CPU, up to `[libvirt] max_queues`.")
PACKED_RING: Final = Property(
    "hw:virtio_packed_ring hw_virtio_packed_ring", flag("on", None), "devices/interface/driver/@packed",
    "Virtio interfaces use packed queues.")
VIDEO_MODEL: Final = Property(
    "hw_video_model", one_of("vga", "virtio", "cirrus", "qxl", "bochs", "vmvga", "none"),
    "devices/video/model/@type", "Graphics card. Unset: virtio, if the host has VNC or SPICE.")
VIDEO_RAM: Final = Property(
    "hw_video_ram", number(), "devices/video/model/@vram", "MiB of video memory. It needs a flavor with a limit.")
VIDEO_RAM_LIMIT: Final = Property(
    "hw_video:ram_max_mb", number(), "devices/video/model/@vram", "Limit of `hw_video_ram`.")
POINTER: Final = Property(
    "hw_pointer_model", one_of(usbtablet="usb"), "devices/input[@type='tablet']",
    "A tablet, so that the pointer follows the mouse in VNC. Unset: only with KVM, since polling it costs CPU time.")
INPUT_BUS: Final = Property("hw_input_bus", one_of("usb", "virtio"), "devices/input/@bus", "A tablet and a keyboard.")
USB_MODEL: Final = Property(
    "hw:usb_model hw_usb_model", one_of("qemu-xhci", "nec-xhci", "none"), "devices/controller[@type='usb']/@model",
    "USB controller. Unset or `none`: the machine type's own, if a device needs one.")
REDIRECTED_USB: Final = Property(
    "hw:redirected_usb_ports hw_redirected_usb_ports", number(0, 15), "devices/redirdev",
    "Ports for the USB devices of a SPICE client, on hosts with `[spice] enabled`.", lenient=True)
SERIAL_PORTS: Final = tuple(
    Property(name, number(0, 4), "devices/serial", meaning, lenient=True) for name, meaning in (
        ("hw_serial_port_count", "Serial ports. The first is the console; the others are host pseudo-terminals."),
        ("hw:serial_port_count", "The limit of that number, and its default. Unset or 0: one port.")))
RNG: Final = Property("hw_rng:allowed", flag(), "devices/rng", "A virtio random number generator.", "true")
RNG_BYTES: Final = Property("hw_rng:rate_bytes", number(), "devices/rng/rate/@bytes", "Random bytes in each period.")
RNG_PERIOD: Final = Property("hw_rng:rate_period", number(), "devices/rng/rate/@period", "That period in milliseconds.")
GUEST_AGENT: Final = Property(
    "hw_qemu_guest_agent", flag(), "devices/channel",
    "A channel to the agent that sets passwords, freezes disks and shuts down.")
TPM_VERSION: Final = Property(
    "hw:tpm_version hw_tpm_version", one_of("2.0", "1.2"), "devices/tpm/backend/@version",
    "An emulated TPM, on hosts with `[libvirt] swtpm_enabled`.")
TPM_MODEL: Final = Property(
    "hw:tpm_model hw_tpm_model", one_of("tpm-tis", "tpm-crb"), "devices/tpm/@model", "Its interface.", "tpm-tis")
IOMMU: Final = Property(
    "hw:viommu_model hw_viommu_model", one_of("intel", "virtio", auto="virtio"), "devices/iommu/@model", "An IOMMU.")

NEEDED_TO_BOOT: Final = (
    ARCHITECTURE, MACHINE, FIRMWARE, STATELESS, SECURE_BOOT, COMMAND_LINE, OS_TYPE, DISK_BUS, CDROM_BUS, SCSI_MODEL,
    VIF_MODEL, VIDEO_MODEL,
)
"""The rows that the operating system depends on, so that a rescue image sets them."""
COMBINED: Final = (
    *NEEDED_TO_BOOT, *TOPOLOGY, *TOPOLOGY_LIMITS, ADDRESS_MODE, ADDRESS_BITS, REALTIME, REALTIME_MASK, FLOPPY_BUS,
    MULTIQUEUE, PACKED_RING, VIDEO_RAM, VIDEO_RAM_LIMIT, POINTER, INPUT_BUS, USB_MODEL, REDIRECTED_USB, *SERIAL_PORTS,
    RNG, RNG_BYTES, RNG_PERIOD, GUEST_AGENT, TPM_VERSION, TPM_MODEL, IOMMU,
)

# -- rows that need no other code: `apply` writes them to the domain, to each disk, or to each interface

DOMAIN_PROPERTIES: Final = (
    Property("hw_boot_menu hw:boot_menu", flag("yes", None), "os/bootmenu/@enable", "The firmware's boot menu."),
    Property("hw:pmu hw_pmu", flag("on", "off"), "features/pmu/@state", "Performance counters."),
    *HIDE_HYPERVISOR,
    Property("hw_time_hpet", flag("yes", "no"), "clock/timer[@name='hpet']/@present", "An HPET timer.", "false"),
    Property("hw:locked_memory hw_locked_memory", flag("", None), "memoryBacking/locked",
             "The host never swaps the guest's memory. It needs a flavor with `hw:mem_page_size`."),
    Property("hw_watchdog_action hw:watchdog_action", one_of("reset", "poweroff", "pause", "none", disabled=None),
             "devices/watchdog[@model='i6300esb']/@action", "A watchdog, and what it does to a guest that hangs."),
    Property("hw:sound_model hw_sound_model", one_of("ich6", "ich9", "ac97", "es1370", "sb16", "usb", "virtio"),
             "devices/sound/@model", "A sound card. `virtio` needs libvirt 10.4 and QEMU 8.2."),
    Property("quota:cpu_shares", number(), "cputune/shares", "The guest's weight when CPUs are scarce."),
    Property("quota:cpu_period", number(), "cputune/period", "Microseconds of a period."),
    Property("quota:cpu_quota", number(-1), "cputune/quota", "Microseconds that each CPU may run in a period."),
)
DISK_PROPERTIES: Final = tuple(
    Property(f"quota:disk_{way}_{unit}_sec", number(), f"iotune/{way}_{unit}_sec", f"Limit of {way} {what} a second.")
    for unit, what in (("bytes", "bytes"), ("iops", "operations")) for way in ("read", "write", "total"))
INBOUND_AVERAGE: Final = Property(
    "quota:vif_inbound_average", number(), "bandwidth/inbound/@average", "Limit of the traffic to the guest in kB/s.")
OUTBOUND_AVERAGE: Final = Property(
    "quota:vif_outbound_average", number(), "bandwidth/outbound/@average",
    "Limit of the traffic from the guest in kB/s. For a tap on Open vSwitch, it is in that database instead.")
OUTBOUND_BURST: Final = Property(
    "quota:vif_outbound_burst", number(), "bandwidth/outbound/@burst",
    "KiB that the guest may send above the average. Unset: the traffic of one second.")
INTERFACE_PROPERTIES: Final = (
    INBOUND_AVERAGE,
    Property("quota:vif_inbound_peak", number(), "bandwidth/inbound/@peak", "Highest inbound rate in kB/s."),
    Property("quota:vif_inbound_burst", number(), "bandwidth/inbound/@burst", "KiB that may arrive at the peak rate."),
    OUTBOUND_AVERAGE,
    Property("quota:vif_outbound_peak", number(), "bandwidth/outbound/@peak",
             "No effect, as in Nova: neither libvirt nor Open vSwitch limits the rate within an outbound burst."),
    OUTBOUND_BURST,
)
ROWS: Final = (*COMBINED, *DOMAIN_PROPERTIES, *DISK_PROPERTIES, *INTERFACE_PROPERTIES)
# fmt: on
