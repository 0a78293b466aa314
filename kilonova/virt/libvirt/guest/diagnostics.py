"""Builds the diagnostics of a running guest from libvirt's domain statistics."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final
from xml.etree import ElementTree as ET

from kilonova.bus.diagnostics import Cpu, Diagnostics, DiskUse, Memory, Nic
from kilonova.virt.driver import GuestNotFound
from kilonova.virt.libvirt.domain_xml import device_addresses
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host import processes
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt

Stats = Mapping[str, Any]

_NIC: Final = {
    "rx_octets": "rx.bytes", "rx_packets": "rx.pkts", "rx_errors": "rx.errs", "rx_drop": "rx.drop",
    "tx_octets": "tx.bytes", "tx_packets": "tx.pkts", "tx_errors": "tx.errs", "tx_drop": "tx.drop",
}  # fmt: skip
_DISK: Final = {
    "read_bytes": "rd.bytes", "read_requests": "rd.reqs", "write_bytes": "wr.bytes", "write_requests": "wr.reqs",
    "errors_count": "errors",
}  # fmt: skip


def get_diagnostics(host: Hypervisor, server: str) -> Diagnostics:
    """Return the CPU, memory, disk and network statistics of a guest. Raises GuestNotFound."""
    domain = domains.get(host, server)
    spec, xml = domains.read_record(domain).spec, domains.read_xml(domain)
    groups = libvirt.VIR_DOMAIN_STATS_VCPU | libvirt.VIR_DOMAIN_STATS_BALLOON
    groups |= libvirt.VIR_DOMAIN_STATS_INTERFACE | libvirt.VIR_DOMAIN_STATS_BLOCK
    records = domain.connect().domainListGetStats([domain], groups, libvirt.VIR_CONNECT_GET_ALL_DOMAINS_STATS_NOWAIT)
    if not records:
        raise GuestNotFound(server=server)
    stats = records[0][1]
    return Diagnostics(
        domains.get_power_state(domain),
        driver="libvirt",
        hypervisor=xml.get("type"),
        hypervisor_os="linux",
        uptime=processes.get_uptime(server),
        config_drive=spec.config_drive,
        cpus=tuple(Cpu(number, stats.get(f"vcpu.{number}.time")) for number in range(spec.vcpus)),
        nics=tuple(Nic(vif.mac, **_get_counters(stats, "net", host.get_tap_name(vif.id), _NIC)) for vif in spec.vifs),
        disks=tuple(_get_disk_stats(stats, disk) for disk in xml.iterfind("devices/disk")),
        memory=Memory(spec.memory_mb, _get_used_mb(stats, spec.memory_mb)),
        addresses=device_addresses.read_addresses(spec, xml),
    )


def _get_disk_stats(stats: Stats, disk: ET.Element) -> DiskUse:
    target = next(disk.iterfind("target")).attrib["dev"]
    return DiskUse(volume_id=domains.get_volume_id(disk), **_get_counters(stats, "block", target, _DISK))


def _get_counters(stats: Stats, group: str, device: str, fields: Mapping[str, str]) -> dict[str, Any]:
    for number in range(stats.get(f"{group}.count", 0)):
        if stats.get(f"{group}.{number}.name") == device:
            return {field: stats.get(f"{group}.{number}.{key}") for field, key in fields.items()}
    return {}


def _get_used_mb(stats: Stats, maximum: int) -> int | None:
    """Return the guest's used memory in MiB, from its balloon driver or else from QEMU's resident size."""
    kib = maximum * 1024 - stats["balloon.unused"] if "balloon.unused" in stats else stats.get("balloon.rss")
    return None if kib is None else max(0, min(maximum, int(kib) // 1024))
