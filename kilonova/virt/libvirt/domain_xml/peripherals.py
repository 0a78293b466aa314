"""Builds a domain's devices other than disks and interfaces: consoles, input, TPM and PCI passthrough."""

from __future__ import annotations

from xml.etree import ElementTree as ET

from kilonova.bus.consoles import ConsoleKind
from kilonova.bus.guest import GuestSpec
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.libvirt.domain_xml import host_devices, properties
from kilonova.virt.libvirt.domain_xml.elements import add, put
from kilonova.virt.libvirt.guest import tpm_encryption
from kilonova.virt.libvirt.host.hypervisor import Hypervisor


def add_peripherals(domain: ET.Element, host: Hypervisor, spec: GuestSpec, serial_port: int | None) -> None:
    """Add console, video, input, TPM and passthrough devices to a domain that has its disks and interfaces."""
    _add_serial_ports(domain, host, spec, serial_port)
    _add_graphics(domain, host, spec)
    _add_video(domain, spec)
    _add_input(domain, host, spec)
    _add_usb_redirection(domain, host, spec)
    _add_usb_controller(domain, spec)
    _add_virtio_services(domain, host, spec)
    _add_tpm(domain, host, spec)
    _add_iommu(domain, host, spec)
    host_devices.add_host_devices(domain, spec)


def _add_serial_ports(domain: ET.Element, host: Hypervisor, spec: GuestSpec, port: int | None) -> None:
    serial = add(domain, "devices/serial", type="unix" if host.socket_dir else "tcp" if port else "pty")
    if host.socket_dir:
        add(serial, "source", mode="bind", path=host.get_console_socket(spec.uuid, "serial"))
    elif port:
        add(serial, "source", mode="bind", host=host.settings.serial_address, service=port)
    add(serial, "log", file=host.get_directory(spec.uuid).console_log, append="on")
    count = next(filter(None, (row.get_value(spec) for row in properties.SERIAL_PORTS)), 1)
    for _ in range(1, count):
        add(domain, "devices/serial", type="pty")


def _add_graphics(domain: ET.Element, host: Hypervisor, spec: GuestSpec) -> None:
    settings = host.settings
    kinds: dict[ConsoleKind, tuple[bool, str]] = {
        "vnc": (settings.vnc_enabled, settings.vnc_listen),
        "spice": (settings.spice_enabled, settings.spice_listen),
    }
    for kind, (enabled, address) in kinds.items():
        if enabled and host.socket_dir:
            socket = host.get_console_socket(spec.uuid, kind)
            add(add(domain, "devices/graphics", type=kind), "listen", type="socket", socket=socket)
        elif enabled:
            add(add(domain, "devices/graphics", type=kind, autoport="yes"), "listen", type="address", address=address)


def _add_video(domain: ET.Element, spec: GuestSpec) -> None:
    if model := properties.VIDEO_MODEL.get_value(spec) or _choose_video_model(domain, spec):
        put(domain, properties.VIDEO_MODEL.becomes, model)
    requested, limit = properties.VIDEO_RAM.get_value(spec), properties.VIDEO_RAM_LIMIT.get_value(spec)
    if model and requested and (limit or spec.strict):
        if requested > (limit := limit or 0):
            raise GuestAborted(
                reason=f"hw_video_ram is {requested} MiB, but the flavor's hw_video:ram_max_mb allows {limit}."
            )
        put(domain, properties.VIDEO_RAM.becomes, requested * 1024)


def _choose_video_model(domain: ET.Element, spec: GuestSpec) -> str | None:
    return ("virtio" if _has_graphics(domain) else None) if spec.strict else "vga"


def _has_graphics(domain: ET.Element) -> bool:
    return domain.find("devices/graphics") is not None


def _add_input(domain: ET.Element, host: Hypervisor, spec: GuestSpec) -> None:
    unwanted = host.settings.emulated or (spec.strict and not _has_graphics(domain))
    default_bus = None if unwanted or properties.USB_MODEL.get_value(spec) == "none" else "usb"
    bus = properties.INPUT_BUS.get_value(spec)
    buses = {"tablet": bus or properties.POINTER.get_value(spec) or default_bus, "keyboard": bus}
    for kind in buses if spec.strict else reversed(buses):  # the order decides their addresses
        if buses[kind]:
            add(domain, "devices/input", type=kind, bus=buses[kind])


def _add_usb_redirection(domain: ET.Element, host: Hypervisor, spec: GuestSpec) -> None:
    count = properties.REDIRECTED_USB.get_value(spec) or 0
    if count and spec.strict and not host.settings.spice_enabled:
        raise GuestFailed(reason="Redirected USB ports need a SPICE console, which the host does not offer.")
    for _ in range(count if host.settings.spice_enabled else 0):
        add(domain, properties.REDIRECTED_USB.becomes, bus="usb", type="spicevmc")


def _add_usb_controller(domain: ET.Element, spec: GuestSpec) -> None:
    needed = any("usb" in (element.get("bus"), element.get("model")) for element in domain.iterfind("devices//*"))
    model = properties.USB_MODEL.get_value(spec) or "none"
    if not (needed and model == "none"):
        put(domain, properties.USB_MODEL.becomes, model)
    elif spec.strict:  # libvirt chooses the machine's own controller
        add(domain, "devices/controller", type="usb")
    else:
        put(domain, properties.USB_MODEL.becomes, "qemu-xhci")


def _add_virtio_services(domain: ET.Element, host: Hypervisor, spec: GuestSpec) -> None:
    balloon = add(domain, "devices/memballoon", model="virtio")
    if spec.strict:
        balloon.attrib |= {"autodeflate": "on", "freePageReporting": "on"}
    add(balloon, "stats", period=max(host.settings.mem_stats_period_seconds, 0))
    if properties.RNG.get_value(spec):
        rng = add(domain, properties.RNG.becomes, model="virtio")
        add(rng, "backend", host.settings.rng_dev_path, model="random")
        if limit := properties.RNG_BYTES.get_value(spec):
            add(rng, "rate", bytes=limit, period=properties.RNG_PERIOD.get_value(spec) or None)
    if properties.GUEST_AGENT.get_value(spec):
        channel = add(domain, properties.GUEST_AGENT.becomes, type="unix")
        if host.socket_dir:  # the path that libvirt would choose may be too long for a socket
            add(channel, "source", mode="bind", path=host.socket_dir / f"{spec.uuid}.agent")
        add(channel, "target", type="virtio", name="org.qemu.guest_agent.0")


def _add_tpm(domain: ET.Element, host: Hypervisor, spec: GuestSpec) -> None:
    if version := properties.TPM_VERSION.get_value(spec):
        if not host.settings.swtpm_enabled:
            raise GuestFailed(reason="The host offers no emulated TPMs.")
        tpm = add(domain, "devices/tpm", model=properties.TPM_MODEL.get_value(spec))
        add(tpm, "backend", type="emulator", version=version, persistent_state="yes")
        put(tpm, "backend/encryption/@secret", tpm_encryption.get_secret_uuid(host, spec))


def _add_iommu(domain: ET.Element, host: Hypervisor, spec: GuestSpec) -> None:
    properties.apply([properties.IOMMU], spec, domain)
    if properties.IOMMU.get_value(spec) == "intel":
        driver = add(domain, "devices/iommu/driver", intremap="on", caching_mode="on")
        if spec.strict:
            driver.attrib |= {"iotlb": "on", "aw_bits": "48"} | ({} if host.settings.emulated else {"eim": "on"})
        add(domain, "features/ioapic", driver="qemu")
