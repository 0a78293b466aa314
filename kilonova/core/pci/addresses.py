"""PCI addresses, and the patterns by which `[pci] device_spec` selects them."""

from __future__ import annotations

import re
from typing import Any, Final

from kilonova.core.data_classes import dataclass

_ADDRESS: Final = re.compile(r"[0-9a-f]{4}:[0-9a-f]{2}:[0-9a-f]{2}\.[0-7]")
_LARGEST: Final = {"domain": 0xFFFF, "bus": 0xFF, "slot": 0x1F, "function": 0x7}


def is_address(text: str) -> bool:
    """Return whether the text is a full PCI address."""
    return _ADDRESS.fullmatch(text) is not None


def normalize_hex(name: str, text: str, largest: int) -> str:
    """Return a hexadecimal number in lower case, with as many digits as `largest`; `*` stays. Raises ValueError."""
    if text.strip() == "*":
        return "*"
    try:
        number = int(text, 16)
    except ValueError:
        raise ValueError(f"{name} {text!r} is neither a hexadecimal number nor *") from None
    if not 0 <= number <= largest:
        raise ValueError(f"{name} {text!r} is not between 0 and {largest:x}")
    return f"{number:0{len(f'{largest:x}')}x}"


@dataclass(frozen=True, slots=True)
class AddressPattern:
    """A selection of PCI addresses. parts: regular expressions for the start of domain, bus, slot and function."""

    parts: tuple[str, ...] = (".*",) * 4

    def matches(self, address: str) -> bool:
        """Return whether a device's address is selected."""
        return all(map(re.match, self.parts, re.split("[:.]", address)))

    def is_exactly(self, address: str | None) -> bool:
        """Return whether the pattern spells out this one address."""
        return address == "{}:{}:{}.{}".format(*self.parts)


def parse_pattern(value: Any) -> AddressPattern:
    """Parse `[[[domain]:]bus]:][slot][.[function]]`, or a map of regular expressions. Raises ValueError."""
    if isinstance(value, dict):
        return _parse_expressions(value)
    if not isinstance(value, str) or value.partition(".")[0].count(":") > 2:
        raise ValueError("its address is not of the form domain:bus:slot.function")
    front, _, function = value.partition(".")
    parts = [*["", "", *front.split(":")][-3:], function]
    numbers = [
        normalize_hex(name, part.strip() or "*", _LARGEST[name]) for name, part in zip(_LARGEST, parts, strict=True)
    ]
    return AddressPattern(tuple(number.replace("*", ".*") for number in numbers))


def _parse_expressions(parts: dict[str, Any]) -> AddressPattern:
    for name, expression in parts.items():
        if name not in _LARGEST:
            raise ValueError(f"an address has no {name}, only {', '.join(_LARGEST)}")
        try:
            re.compile(expression)
        except (re.error, TypeError, OverflowError, RecursionError):
            raise ValueError(f"the {name} of its address is not a regular expression in a string") from None
    return AddressPattern(tuple(parts.get(name, ".*") for name in _LARGEST))
