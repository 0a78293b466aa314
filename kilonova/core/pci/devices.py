"""The PCI devices of a host, and the option `[pci] device_spec`, which selects those that guests may get."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any, Final, Literal

import msgspec

from kilonova.core import json
from kilonova.core.errors import Invalid

DeviceType = Literal["type-PCI", "type-PF", "type-VF", "type-VDPA"]
TYPES: Final = ("type-PCI", "type-PF", "type-VF", "type-VDPA")

_ADDRESS = re.compile(r"[0-9a-f]{4}:[0-9a-f]{2}:[0-9a-f]{2}\.[0-7]")
_ID = re.compile(r"[0-9a-f]{4}|\*")
_PARTS = ("domain", "bus", "slot", "function")  # of an address


class DeviceSpecInvalid(Invalid):
    """A value of `[pci] device_spec` is invalid; the service does not start."""

    code, message = "device_spec_invalid", "[pci]device_spec {text} cannot be used: {why}."


class PciDevice(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """One PCI device. parent: address of a virtual function's physical function. devname: name of a network card."""

    address: str
    vendor_id: str
    product_id: str
    dev_type: DeviceType = "type-PCI"
    numa_node: int | None = None
    parent: str | None = None
    devname: str | None = None


@dataclass(frozen=True, slots=True)
class DeviceSpec:
    """One entry of `[pci] device_spec`: selects devices that may be assigned to guests, and tags them.

    address: patterns for domain, bus, slot and function; empty for any address.
    regex: whether these are regular expressions rather than shell patterns.
    """

    vendor_id: str = "*"
    product_id: str = "*"
    address: tuple[str, ...] = ()
    regex: bool = False
    devname: str | None = None
    tags: Mapping[str, str] = field(default_factory=dict)

    def matches(self, device: PciDevice) -> bool:
        """Return whether the device matches. The address of a physical function also matches its virtual functions."""
        if self.vendor_id not in ("*", device.vendor_id) or self.product_id not in ("*", device.product_id):
            return False
        if self.devname is not None:
            return device.devname == self.devname
        return self._matches_address(device.address) or (
            device.parent is not None and self._matches_address(device.parent)
        )

    def _matches_address(self, address: str) -> bool:
        if not self.address:
            return True
        parts = _split_address(address)
        if self.regex:
            return all(re.fullmatch(pattern, part) for pattern, part in zip(self.address, parts, strict=True))
        return all(fnmatchcase(part, pattern) for pattern, part in zip(self.address, parts, strict=True))


@dataclass(frozen=True, slots=True)
class AssignableDevice:
    """A PCI device that may be assigned to guests, with the tags of its device spec."""

    device: PciDevice
    tags: Mapping[str, str] = field(default_factory=dict)


def list_assignable(devices: Iterable[PciDevice], specs: Sequence[DeviceSpec]) -> tuple[AssignableDevice, ...]:
    """Return the devices that match a device spec, sorted by address, with the tags of the first matching spec."""
    assignable = []
    for device in sorted(devices, key=lambda device: device.address):
        spec = next((spec for spec in specs if spec.matches(device)), None)
        if spec is not None:
            assignable.append(AssignableDevice(device, spec.tags))
    return tuple(assignable)


def parse_specs(texts: Iterable[str]) -> tuple[DeviceSpec, ...]:
    """Parse the values of `[pci] device_spec`, each a JSON object or list of objects.

    Raises DeviceSpecInvalid if a value is malformed.
    """
    return tuple(_parse_spec(row, text) for text in texts for row in _parse_entries(text))


def _parse_entries(text: str) -> list[Any]:
    try:
        parsed = json.loads(text)
    except ValueError:
        raise DeviceSpecInvalid(text=text, why="it is not JSON") from None
    return parsed if isinstance(parsed, list) else [parsed]


def _parse_spec(row: Any, text: str) -> DeviceSpec:
    if not isinstance(row, dict):
        raise DeviceSpecInvalid(text=text, why="it is no map")
    tags = {key: _parse_tag(key, value) for key, value in row.items() if key not in _CONDITIONS}
    for key in ("vendor_id", "product_id"):
        if not _ID.fullmatch(str(row.get(key, "*")).lower()):
            raise DeviceSpecInvalid(text=text, why=f"{key} is neither four hexadecimal digits nor *")
    if "address" in row and "devname" in row:
        raise DeviceSpecInvalid(text=text, why="it has an address and a devname; one of them is enough")
    if not _CONDITIONS & row.keys():
        raise DeviceSpecInvalid(text=text, why="it names no device")
    address, regex = _parse_address(row.get("address"), text)
    return DeviceSpec(
        str(row.get("vendor_id", "*")).lower(),
        str(row.get("product_id", "*")).lower(),
        address,
        regex,
        row.get("devname"),
        tags,
    )


_CONDITIONS = frozenset({"vendor_id", "product_id", "address", "devname"})  # all other keys are tags
_BOOLEANS = frozenset({"remote_managed", "trusted", "managed", "live_migratable", "one_time_use"})


def _parse_tag(key: str, value: Any) -> str:
    text = "" if value is None else str(value)
    if key in _BOOLEANS:
        return "true" if text.strip().lower() in ("true", "yes", "1", "on", "t", "y") else "false"
    return text


def _parse_address(value: Any, text: str) -> tuple[tuple[str, ...], bool]:
    if value is None:
        return (), False
    if isinstance(value, dict):
        parts = tuple(str(value.get(part, ".*")) for part in _PARTS)
        try:
            for part in parts:
                re.compile(part)
        except re.error:
            raise DeviceSpecInvalid(text=text, why="a part of its address is no regular expression") from None
        return parts, True
    match = re.fullmatch(r"(?:([^:.]*):)?([^:.]*):([^:.]*)(?:\.([^:.]*))?", str(value).lower())
    if match is None:
        raise DeviceSpecInvalid(text=text, why="its address is not of the form domain:bus:slot.function")
    domain, bus, slot, function = (part or "*" for part in match.groups())
    return (domain, bus, slot, function), False


def _split_address(address: str) -> tuple[str, str, str, str]:
    domain, bus, rest = address.split(":")
    slot, function = rest.split(".")
    return domain, bus, slot, function


def is_address(text: str) -> bool:
    """Return whether the text is a full PCI address."""
    return _ADDRESS.fullmatch(text) is not None
