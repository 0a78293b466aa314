"""Diagnostics of a running guest, as measured by its hypervisor. None means that a value is unknown."""

from __future__ import annotations

import msgspec

from kilonova.bus.guest import DeviceAddress


class Cpu(msgspec.Struct, frozen=True):
    """The counters of a virtual CPU. time: nanoseconds that it has run. utilisation: percent."""

    id: int | None = None
    time: int | None = None
    utilisation: int | None = None


class Nic(msgspec.Struct, frozen=True):
    """The counters of a network interface since the guest started. Rates are in octets per second."""

    mac_address: str | None = None
    rx_octets: int | None = None
    rx_errors: int | None = None
    rx_drop: int | None = None
    rx_packets: int | None = None
    rx_rate: int | None = None
    tx_octets: int | None = None
    tx_errors: int | None = None
    tx_drop: int | None = None
    tx_packets: int | None = None
    tx_rate: int | None = None


class DiskUse(msgspec.Struct, frozen=True):
    """The I/O counters of a disk since the guest started. volume_id: set if the disk is a volume."""

    read_bytes: int | None = None
    read_requests: int | None = None
    write_bytes: int | None = None
    write_requests: int | None = None
    errors_count: int | None = None
    volume_id: str | None = None


class Memory(msgspec.Struct, frozen=True):
    """The guest's memory in MiB."""

    maximum: int | None = None
    used: int | None = None


class Diagnostics(msgspec.Struct, frozen=True):
    """The state and counters of a guest. power_state: a `core.states` number. uptime: seconds since it started.

    driver: a name that clients of the Compute API accept: libvirt, ironic, vmwareapi, hyperv or xenapi.
    """

    power_state: int
    driver: str
    hypervisor: str | None = None
    hypervisor_os: str | None = None
    uptime: int | None = None
    config_drive: bool = False
    cpus: tuple[Cpu, ...] = ()
    nics: tuple[Nic, ...] = ()
    disks: tuple[DiskUse, ...] = ()
    memory: Memory = Memory()
    addresses: tuple[DeviceAddress, ...] = ()
