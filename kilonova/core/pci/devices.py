"""The PCI devices of a host, and the option `[pci] device_spec`, which selects those that guests may get."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field
from difflib import get_close_matches
from typing import Any, Final, Literal

import msgspec

from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.pci.addresses import AddressPattern, normalize_hex, parse_pattern
from kilonova.core.text_files import find_odd_space

LOG = logging.getLogger(__name__)

DeviceType = Literal["type-PCI", "type-PF", "type-VF", "type-VDPA"]
TYPES: Final = ("type-PCI", "type-PF", "type-VF", "type-VDPA")

_CONDITIONS: Final = ("vendor_id", "product_id", "address", "devname")  # all other keys are tags
_BOOLEANS: Final = ("remote_managed", "trusted", "managed", "live_migratable", "one_time_use")
_KEYS: Final = (*_CONDITIONS, *_BOOLEANS, "physical_network", "resource_class", "traits")
_OVERRIDES: Final = ("dev_type", "numa_node")
"""Tags that take the place of what the host reports about a device."""
_TRUTH: Final = dict.fromkeys(("1", "t", "true", "on", "y", "yes"), "true") | dict.fromkeys(
    ("0", "f", "false", "off", "n", "no"), "false"
)


class DeviceSpecInvalid(Invalid):
    """A value of `[pci] device_spec` is invalid; the service does not start."""

    code, message = "device_spec_invalid", "[pci] device_spec {text} cannot be used: {why}."


class PciDevice(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """One PCI device.

    devname, mac: the name and address of its network interface.
    For a virtual function: parent: the address of its physical function. vf_num: its number there. switchdev: it has a
    representor port, which Open vSwitch can use.
    """

    address: str
    vendor_id: str
    product_id: str
    dev_type: DeviceType = "type-PCI"
    numa_node: int | None = None
    parent: str | None = None
    devname: str | None = None
    mac: str | None = None
    vf_num: int | None = None
    switchdev: bool = False


@dataclass(frozen=True, slots=True)
class DeviceSpec:
    """One entry of `[pci] device_spec`: selects devices that may be assigned to guests, and tags them.

    text: the entry as JSON, for messages.
    """

    vendor_id: str = "*"
    product_id: str = "*"
    address: AddressPattern = field(default_factory=AddressPattern)
    devname: str | None = None
    tags: Mapping[str, str] = field(default_factory=dict)
    text: str = ""

    def matches(self, device: PciDevice, parent: PciDevice | None = None) -> bool:
        """Return whether the device matches. parent: its physical function.

        The name or the exact address of a physical function also selects its virtual functions.
        """
        if self.vendor_id not in ("*", device.vendor_id) or self.product_id not in ("*", device.product_id):
            return False
        if self.devname is not None:
            return self.devname in (device.devname, parent and parent.devname)
        return self.address.matches(device.address) or self.address.is_exactly(device.parent)


@dataclass(frozen=True, slots=True)
class AssignableDevice:
    """A PCI device that may be assigned to guests, with the tags of its device spec."""

    device: PciDevice
    tags: Mapping[str, str] = field(default_factory=dict)


def list_assignable(devices: Iterable[PciDevice], specs: Sequence[DeviceSpec]) -> tuple[AssignableDevice, ...]:
    """Return the devices that match a device spec, sorted by address, with the tags of the first matching spec."""
    by_address = {device.address: device for device in devices}
    assignable = []
    for _, device in sorted(by_address.items()):
        spec = next((spec for spec in specs if spec.matches(device, by_address.get(device.parent or ""))), None)
        if spec is not None:
            node = int(spec.tags["numa_node"]) if "numa_node" in spec.tags else device.numa_node
            assignable.append(AssignableDevice(msgspec.structs.replace(device, numa_node=node), spec.tags))
    return tuple(assignable)


def parse_specs(texts: Iterable[str]) -> tuple[DeviceSpec, ...]:
    """Parse the values of `[pci] device_spec`, each a JSON object or list of objects.

    Raises DeviceSpecInvalid if a value is malformed.
    """
    specs: list[DeviceSpec] = []
    for text in texts:
        try:
            parsed = parse_json(text)
            specs += map(_parse_spec, parsed if isinstance(parsed, list) else [parsed])
        except ValueError as error:
            raise DeviceSpecInvalid(text=text or '""', why=str(error)) from None
    return tuple(specs)


def parse_json(text: str) -> Any:
    """Parse the JSON in an option's value. Raises ValueError, with a clause for the operator."""
    if not text.strip():
        raise ValueError("it is empty; remove the line")
    try:
        return json.loads(text)
    except ValueError as error:
        if odd := find_odd_space(text):
            raise ValueError(f"{odd}, which JSON does not take for a space") from None
        raise ValueError(f"it is not JSON ({str(error).removeprefix('JSON is malformed: ')})") from None


def parse_boolean(key: str, value: Any) -> str:
    """Return `true` or `false` for one of oslo's words for them. Raises ValueError."""
    if (word := _TRUTH.get(str(value).strip().lower())) is None:
        raise ValueError(f"{key} is neither true nor false")
    return word


def _parse_spec(row: Any) -> DeviceSpec:
    if not isinstance(row, dict):
        raise ValueError("it is not a JSON object")
    text = json.dump_str(row)
    if row.get("address") and row.get("devname"):
        raise ValueError("it has an address and a devname; one of them is enough")
    for key in sorted(row.keys() - {*_KEYS, *_OVERRIDES}):
        if similar := get_close_matches(key.lower(), _KEYS, 1, 0.8):  # a misspelt condition would select every device
            raise ValueError(f"{key} is unknown (did you mean {similar[0]}?)")
        LOG.warning("[pci] device_spec %s: %s is a tag that no alias or port can ask for", text, key)
    return DeviceSpec(
        normalize_hex("vendor_id", str(row.get("vendor_id", "*")), 0xFFFF),
        normalize_hex("product_id", str(row.get("product_id", "*")), 0xFFFF),
        parse_pattern(row.get("address") or ""),
        str(row.get("devname") or "") or None,
        {key: _parse_tag(key, value) for key, value in row.items() if key not in _CONDITIONS and value is not None},
        text,
    )


def _parse_tag(key: str, value: Any) -> str:
    if key in _BOOLEANS:
        return parse_boolean(key, value)
    if key in ("physical_network", "resource_class", "traits") and not isinstance(value, str):
        raise ValueError(f"{key} is not a string")
    if key == "dev_type" and value not in TYPES:
        raise ValueError(f"dev_type is none of {', '.join(TYPES)}")
    if key == "numa_node" and not (str(value).isdecimal() and len(str(value)) < 10):
        raise ValueError("numa_node is not a number")
    return str(value)
