"""The PCI devices that a host's guests hold, as its agent reports them in the `stats` of the compute node."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from kilonova.core.pci.devices import AssignableDevice, PciDevice

STATS_KEY: Final = "held_pci_devices"


class HeldDevice(msgspec.Struct, frozen=True, omit_defaults=True):
    """A device that is not free.

    server: the one whose guest has it; None if a guest has its parent or a child.
    tags: of its device spec.
    """

    device: PciDevice
    server: str | None = None
    tags: dict[str, str] = {}


def list_held(offered: Sequence[AssignableDevice], holders: Mapping[str, str]) -> tuple[HeldDevice, ...]:
    """Return the held devices in the order of `holders`, and then their relatives. holders: servers by address."""
    by_address = {row.device.address: row for row in offered}
    held = [by_address[address] for address in holders if address in by_address]
    parents = {row.device.parent for row in held}
    blocked = [
        row
        for address, row in by_address.items()
        if address not in holders and (address in parents or row.device.parent in holders)
    ]
    return tuple(HeldDevice(row.device, holders.get(row.device.address), dict(row.tags)) for row in (*held, *blocked))


def to_stats(devices: Sequence[HeldDevice]) -> dict[str, Any]:
    """Return the entry of a compute node's `stats`, if there is a device."""
    return {STATS_KEY: msgspec.to_builtins(devices)} if devices else {}


def from_stats(stats: Mapping[str, Any]) -> list[HeldDevice]:
    """Return the devices in a compute node's `stats`. Agents of earlier releases report none."""
    return msgspec.convert(stats.get(STATS_KEY, []), list[HeldDevice])
