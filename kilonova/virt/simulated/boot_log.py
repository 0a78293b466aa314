"""Generates the boot messages on a simulated guest's serial console from its spec."""

from __future__ import annotations

from collections.abc import Iterator

from kilonova.bus.guest import Disk, GuestSpec

KERNEL_VERSION = "6.8.0-simulated"
_KERNEL = (
    f"Linux version {KERNEL_VERSION} (builder@kilonova) (gcc 13.2.0) #1 SMP PREEMPT_DYNAMIC",
    "Command line: LABEL=cirros-rootfs ro console=tty1 console=ttyS0",
    "BIOS-provided physical RAM map:",
    "DMI: Kilonova Simulated Guest, BIOS 1.16 04/01/2014",
    "Hypervisor detected: simulated",
)
_DEVICES = (
    "Serial: 8250/16550 driver, 4 ports, IRQ sharing enabled",
    "00:00: ttyS0 at I/O 0x3f8 (irq = 4, base_baud = 115200) is a 16550A",
)


def build_boot_log(guest: GuestSpec, boots: int, started_at: str, rescue: str | None = None) -> str:
    """Return the console log of the guest's latest boot, ending with the login prompt.

    boots: how often the guest has booted.
    rescue: the id of its rescue image, if it is in rescue.
    """
    lines = [f"[{0.000001 + 0.0413 * number:12.6f}] {text}" for number, text in enumerate(_format_kernel_lines(guest))]
    lines += ["", "Starting init system...", f"boot {boots} at {started_at} UTC", *_format_network_lines(guest)]
    lines += _format_user_lines(guest)
    if rescue is not None:
        lines.append(f"rescue system: started from image {rescue}, the server's own root disk is attached")
    lines += ["", f"=== {guest.name}: id {guest.uuid} ===", ""]
    return "\n".join(lines) + f"\n{guest.hostname} login: \n"


def _format_kernel_lines(guest: GuestSpec) -> Iterator[str]:
    yield from _KERNEL
    yield f"Memory: {guest.memory_mb * 1024 - 40960}K/{guest.memory_mb * 1024}K available"
    yield f"smpboot: Allowing {guest.vcpus} CPUs, 0 hotplug CPUs"
    yield f"smp: Brought up 1 node, {guest.vcpus} CPUs"
    yield from _DEVICES
    for number, disk in enumerate(guest.disks or (Disk(source="image", device="/dev/vda"),)):
        name = (disk.device or f"vd{chr(97 + number % 26)}").removeprefix("/dev/")
        yield f"virtio_blk virtio{number}: [{name}] {_count_sectors(guest, disk)} 512-byte logical blocks"
    for number, vif in enumerate(guest.vifs):
        yield f"virtio_net virtio{number} eth{number}: MAC {vif.mac}"
    yield "EXT4-fs (vda1): mounted filesystem with ordered data mode"
    yield "Run /sbin/init as init process"


def _format_network_lines(guest: GuestSpec) -> Iterator[str]:
    for number, vif in enumerate(guest.vifs):
        for fixed in vif.fixed_ips:
            yield f"eth{number}: lease of {fixed.address} obtained"
    if not guest.vifs:
        yield "no network interface found"


def _format_user_lines(guest: GuestSpec) -> Iterator[str]:
    yield f"hostname: {guest.hostname}"
    if guest.key_data:
        yield "authorized_keys: 1 key installed from instance metadata"
    if guest.user_data:
        yield "user-data: received, not run (simulated guest)"
    if guest.config_drive:
        yield "config drive: found on /dev/sr0"


def _count_sectors(guest: GuestSpec, disk: Disk) -> int:
    """Return a disk's size in sectors of 512 bytes."""
    if disk.format == "swap":
        return (disk.size or guest.swap_mb) * 2048
    return (disk.size or guest.root_gb) * 2097152
