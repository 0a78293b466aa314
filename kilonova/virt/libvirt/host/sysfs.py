"""Reads a host's PCI devices, their network interfaces and their mediated devices from sysfs."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from kilonova.core.data_classes import dataclass
from kilonova.core.pci.addresses import is_address
from kilonova.core.pci.devices import DeviceType, PciDevice
from kilonova.core.pci.mdev import MdevCapacity

ROOT: Final = Path("/sys")

_REPRESENTOR: Final = re.compile(r"(?:c\d+)?pf(\d+)vf(\d+)")  # the phys_port_name of a virtual function's switch port


@dataclass(frozen=True, slots=True)
class _Card:
    """A physical function. numbers: of its virtual functions, by address. represented: those with a representor."""

    numbers: dict[str, int]
    represented: frozenset[int]


def list_pci_devices() -> tuple[PciDevice, ...]:
    """List all PCI devices, sorted by address."""
    devices, cards = [], dict[str, _Card]()
    for path in sorted(_get_path("").glob("*")):
        with suppress(FileNotFoundError):  # virtual functions come and go
            if is_address(path.name):
                devices.append(_read_pci_device(path, cards))
    return tuple(devices)


def _read_pci_device(path: Path, cards: dict[str, _Card]) -> PciDevice:
    vendor, product = ((path / name).read_text().strip().removeprefix("0x") for name in ("vendor", "device"))
    node, devname = int(_read(path / "numa_node") or -1), find_interface(path.name)
    common = path.name, vendor, product
    kind: DeviceType
    if not (path / "physfn").exists():
        kind = "type-PF" if (path / "sriov_totalvfs").exists() else "type-PCI"
        mac = _read(path / "net" / devname / "address") if devname and kind == "type-PF" else ""
        return PciDevice(*common, kind, node if node >= 0 else None, None, devname, mac or None)
    parent = (path / "physfn").resolve().name
    if parent not in cards:
        cards[parent] = _Card(_number_functions(parent), _list_represented(parent))
    number, kind = cards[parent].numbers.get(path.name), "type-VDPA" if find_vdpa_device(path.name) else "type-VF"
    switchdev = number in cards[parent].represented
    return PciDevice(*common, kind, node if node >= 0 else None, parent, devname, vf_num=number, switchdev=switchdev)


def _number_functions(card: str) -> dict[str, int]:
    return {link.resolve().name: int(link.name.removeprefix("virtfn")) for link in _get_path(card).glob("virtfn*")}


def _list_represented(card: str) -> frozenset[int]:
    """Return the numbers of a card's virtual functions that have a representor, as they do in switchdev mode."""
    name = find_interface(card)
    switch = name and _read(_get_path(card) / "net" / name / "phys_switch_id")
    links = (link for link in (ROOT / "class/net").glob("*") if switch and _read(link / "phys_switch_id") == switch)
    matches = (_REPRESENTOR.fullmatch(_read(link / "phys_port_name")) for link in links)
    return frozenset(int(match[2]) for match in matches if match and match[1] == card.rpartition(".")[2])


def find_interface(address: str) -> str | None:
    """Return the name of a PCI device's own network interface, which is not a representor."""
    links = _get_path(address).glob("net/*")
    return min(
        (link.name for link in links if not _REPRESENTOR.fullmatch(_read(link / "phys_port_name"))), default=None
    )


def find_virtual_function(address: str) -> tuple[str, int] | None:
    """Return the interface name of a virtual function's card, and its number there."""
    card = (_get_path(address) / "physfn").resolve().name
    name, number = find_interface(card), _number_functions(card).get(address)
    return None if name is None or number is None else (name, number)


def find_vdpa_device(address: str) -> str | None:
    """Return the path of a virtual function's vhost-vdpa character device."""
    return min((f"/dev/{path.name}" for path in _get_path(address).glob("*/vhost-vdpa-*")), default=None)


def list_mdev_capacities() -> tuple[MdevCapacity, ...]:
    """List the types of mediated devices that each PCI device supports, with the existing and possible devices."""
    return tuple(
        MdevCapacity(
            path.parents[1].name,
            path.name,
            int(_read(path / "available_instances") or 0),
            tuple(sorted(device.name for device in path.glob("devices/*"))),
        )
        for path in sorted(ROOT.glob("class/mdev_bus/*/mdev_supported_types/*"))
        if is_address(path.parents[1].name)
    )


def has_mdev(uuid: str) -> bool:
    """Return whether a mediated device exists."""
    return (ROOT / "bus/mdev/devices" / uuid).exists()


def is_kvm_amd_enabled(parameter: str) -> bool:
    """Return whether a parameter of the kernel module kvm_amd is on."""
    return _read(ROOT / "module/kvm_amd/parameters" / parameter) in ("1", "Y")


def _get_path(address: str) -> Path:
    return ROOT / "bus/pci/devices" / address


def _read(path: Path) -> str:
    """Return the value of an attribute; empty if it is missing, or if the device does not support it."""
    try:
        return path.read_text().strip()
    except OSError:
        return ""
