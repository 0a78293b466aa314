"""The hardware of a simulated host: NUMA nodes, cores and threads, memory pages, and preset PCI devices.

CPUs are numbered as on common servers: the first threads of all cores, then the second threads. Devices are assigned to
the nodes round-robin.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from typing import Any

from kilonova.core import memory_encryption
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.numa.cpus import to_mask
from kilonova.core.pci.devices import DeviceType, PciDevice
from kilonova.core.pci.mdev import MdevCapacity
from kilonova.virt.host import CellFacts, HostState

SMALL_KB = 4
CPU_INFO: dict[str, Any] = {
    "arch": "x86_64",
    "model": "simulated",
    "vendor": "Kilonova",
    "topology": {"cells": 1, "sockets": 2, "cores": 8, "threads": 2},
    "features": [],
}


class HardwareInvalid(Invalid):
    """The `[simulated]` options describe an impossible host, so the agent does not start."""

    code, message = "hardware_invalid", "[simulated] {option} is {value!r}: {why}."


@dataclass(frozen=True, slots=True)
class Hardware:
    """The configured hardware layout of a simulated host.

    cells: the number of NUMA nodes; 0 reports no NUMA topology.
    threads: per core.
    pages: (size in KiB, count) per node.
    devices: (preset, count).
    encrypted_guests: (model of memory encryption, count).
    tpm: guests can have an emulated TPM.
    """

    cells: int = 0
    threads: int = 1
    sockets: int = 0
    pages: tuple[tuple[int, int], ...] = ()
    devices: tuple[tuple[str, int], ...] = ()
    encrypted_guests: tuple[tuple[str, int], ...] = ()
    tpm: bool = False


@dataclass(frozen=True, slots=True)
class _Preset:
    """A model of PCI card.

    functions, function_id, function_type: the number, product id and type of its virtual functions.
    switchdev: these have representor ports for Open vSwitch.
    mdevs: (type, count) of the mediated devices that it can have.
    """

    vendor_id: str
    product_id: str
    functions: int = 0
    function_id: str = ""
    function_type: DeviceType = "type-VF"
    switchdev: bool = False
    mdevs: tuple[tuple[str, int], ...] = ()


PRESETS = {
    "gpu": _Preset("10de", "20b5"),
    "nvme": _Preset("144d", "a80a"),
    "nic": _Preset("8086", "1572", 4, "154c"),
    "switchdev": _Preset("15b3", "1017", 4, "1018", switchdev=True),
    "vdpa": _Preset("15b3", "101d", 4, "101e", "type-VDPA", switchdev=True),
    "vgpu": _Preset("10de", "1eb8", mdevs=(("nvidia-222", 16), ("nvidia-231", 8), ("nvidia-233", 2))),
}
_ENCRYPTION_MODELS = [model for model in memory_encryption.TRAITS if model.startswith("amd-")]


def from_conf(group: Any) -> Hardware:
    """Parse the hardware options of `[simulated]`. Raises HardwareInvalid."""
    pages = tuple(_parse_pair("hugepages", text) for text in group.hugepages)
    devices = _parse_counts("pci_devices", group.pci_devices, "preset", PRESETS)
    encrypted = _parse_counts("memory_encryption", group.memory_encryption, "model", _ENCRYPTION_MODELS)
    hardware = Hardware(group.numa_cells, group.cpu_threads, group.cpu_sockets, pages, devices, encrypted, group.tpm)
    build_cells(hardware, group.vcpus, group.memory_mb)
    return hardware


def _parse_counts(option: str, texts: Iterable[str], kind: str, names: Collection[str]) -> tuple[tuple[str, int], ...]:
    counts = []
    for text in texts:
        name, _, number = text.partition(":")
        if name not in names or not re.fullmatch(r"[0-9]{0,9}", number):
            why = f"expected {kind}:number, where {kind} is one of {', '.join(names)}"
            raise HardwareInvalid(option=option, value=text, why=why)
        counts.append((name, int(number or 1)))
    return tuple(counts)


def build_state(hardware: Hardware, vcpus: int, memory_mb: int, local_gb: int) -> HostState:
    """Build the state that all simulated hosts report. Raises HardwareInvalid."""
    mdevs = tuple(
        MdevCapacity(f"{bus}:00.0", *entry) for _, bus, name in _list_cards(hardware) for entry in PRESETS[name].mdevs
    )
    return HostState(
        vcpus,
        memory_mb,
        local_gb,
        cells=build_cells(hardware, vcpus, memory_mb),
        devices=build_devices(hardware),
        mdevs=mdevs,
        encrypted_guests={model: count for model, count in hardware.encrypted_guests if count},
    )


def _parse_pair(option: str, text: str) -> tuple[int, int]:
    match = re.fullmatch(r"(\d{1,9}):(\d{1,9})", text)
    if match is None or not int(match[1]):
        raise HardwareInvalid(option=option, value=text, why="expected KiB:number")
    return int(match[1]), int(match[2])


def build_cells(hardware: Hardware, cpus: int, memory_mb: int) -> tuple[CellFacts, ...]:
    """Build the NUMA nodes of a host with the given CPU count and memory.

    Raises HardwareInvalid if the CPUs cannot be divided evenly, or the huge pages exceed a node's memory.
    """
    count = hardware.cells
    if not count:
        return ()
    cores, rest = divmod(cpus, count * hardware.threads)
    if rest or not cores:
        raise HardwareInvalid(
            option="vcpus",
            value=cpus,
            why=f"{count} nodes with {hardware.threads} threads a core cannot have equally many",
        )
    huge_kb = sum(size * number for size, number in hardware.pages)
    small, memory = (memory_mb // count * 1024 - huge_kb) // SMALL_KB, memory_mb // count
    if small < 0:
        raise HardwareInvalid(option="hugepages", value=huge_kb, why=f"a node has {memory} MiB of memory")
    sockets = hardware.sockets or count
    return tuple(
        CellFacts(
            number,
            to_mask(cpu for core in _list_cores(number, cores, count, hardware.threads) for cpu in core),
            tuple(to_mask(core) for core in _list_cores(number, cores, count, hardware.threads)),
            memory,
            ((SMALL_KB, small), *sorted(hardware.pages)),
            number * sockets // count,
        )
        for number in range(count)
    )


def _list_cores(cell: int, cores: int, cells_: int, threads: int) -> Iterable[list[int]]:
    for core in range(cores):
        first = cell * cores + core
        yield [first + thread * cores * cells_ for thread in range(threads)]


def build_devices(hardware: Hardware) -> tuple[PciDevice, ...]:
    """Build the host's PCI devices, with each card on its own bus."""
    pci_devices: list[PciDevice] = []
    for number, bus, name in _list_cards(hardware):
        preset = PRESETS[name]
        node = number % hardware.cells if hardware.cells else None
        kind: Any = "type-PF" if preset.functions else "type-PCI"
        first = f"{bus}:00.0"
        devname = f"{name}{number}" if preset.functions else None
        pci_devices.append(PciDevice(first, preset.vendor_id, preset.product_id, kind, node, devname=devname))
        pci_devices += [
            PciDevice(
                f"{bus}:02.{function}",
                preset.vendor_id,
                preset.function_id,
                preset.function_type,
                node,
                first,
                vf_num=function,
                switchdev=preset.switchdev,
            )
            for function in range(preset.functions)
        ]
    return tuple(pci_devices)


def _list_cards(hardware: Hardware) -> list[tuple[int, str, str]]:
    """Return the number, bus and preset of each card."""
    names = [name for name, count in hardware.devices for _ in range(count)]
    return [(number, f"0000:{0x80 + number:02x}", name) for number, name in enumerate(names)]
