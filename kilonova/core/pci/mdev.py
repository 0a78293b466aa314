"""Mediated devices (mdevs), such as vGPUs: the parent devices of a host, and the types that it offers on them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

import msgspec

from kilonova.core.data_classes import dataclass


class MediatedDevice(msgspec.Struct, frozen=True):
    """A mediated device, which may not exist yet. parent: the PCI address of its parent device."""

    uuid: str
    parent: str
    type: str


@dataclass(frozen=True, slots=True)
class MdevCapacity:
    """The mediated devices of one type on one parent device.

    available: how many more can be created.
    existing: the UUIDs of those that exist, whether or not a guest has them.
    """

    parent: str
    type: str
    available: int
    existing: tuple[str, ...] = ()

    @property
    def total(self) -> int:
        """The number of existing and possible devices."""
        return self.available + len(self.existing)


@dataclass(frozen=True, slots=True)
class MdevType:
    """An entry of `[devices] enabled_mdev_types`, with the options of its group `[mdev_TYPE]`.

    device_addresses: empty for the type of all parent devices that no other type names.
    """

    name: str
    device_addresses: tuple[str, ...] = ()
    mdev_class: str = "VGPU"
    max_instances: int | None = None


def list_offered(capacities: Iterable[MdevCapacity], types: Sequence[MdevType]) -> list[tuple[MdevCapacity, str]]:
    """Return the capacity and resource class of each parent device that offers its configured type.

    A parent device counts in full or not at all towards `max_instances`. Those with existing devices come first.
    """
    offered, counted = [], Counter[str]()
    for capacity in sorted(capacities, key=lambda row: (not row.existing, row.parent)):
        chosen = _find_type(capacity.parent, types)
        if chosen is None or chosen.name != capacity.type or not capacity.total:
            continue
        counted[chosen.name] += capacity.total
        if capacity.existing or counted[chosen.name] <= (chosen.max_instances or counted[chosen.name]):
            offered.append((capacity, chosen.mdev_class))
    return offered


def _find_type(parent: str, types: Sequence[MdevType]) -> MdevType | None:
    default = next((row for row in types if not row.device_addresses), None)
    return next((row for row in types if parent in row.device_addresses), default)


def format_device_name(address: str) -> str:
    """Return libvirt's name of the PCI device at an address, such as pci_0000_84_00_0."""
    return "pci_" + address.replace(":", "_").replace(".", "_")


def list_requested_classes(extra_specs: Mapping[str, str]) -> set[str]:
    """Return the resource classes of which a flavor's `resources` extra specs request a positive amount."""
    requested = (key.partition(":") for key, amount in extra_specs.items() if str(amount).strip("0 "))
    return {name for prefix, _, name in requested if prefix.startswith("resources")}
