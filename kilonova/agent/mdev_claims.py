"""Chooses a guest's mediated devices, such as vGPUs, on the parent devices that Placement has allocated to it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from kilonova.bus.guest import GuestSpec
from kilonova.core import ids
from kilonova.core.pci import mdev
from kilonova.core.pci.mdev import MdevCapacity, MdevType, MediatedDevice
from kilonova.virt.host import HostIdentity, HostState


class Allocations(Protocol):
    """The part of the Placement client that claims use."""

    def get_allocations(self, consumer: str) -> dict[str, Any]: ...

    def list_providers(self, **filters: Any) -> list[dict[str, Any]]: ...


def format_provider_name(node: str, parent: str) -> str:
    """Return Nova's name for the resource provider of a parent device."""
    return f"{node}_{mdev.format_device_name(parent)}"


def list_requested_classes(guest: GuestSpec, types: Sequence[MdevType]) -> set[str]:
    """Return the resource classes of mediated devices that a guest's flavor requests."""
    classes = {"VGPU", *(row.mdev_class for row in types)}
    return mdev.list_requested_classes(guest.flavor.get("extra_specs") or {}) & classes


def fetch_amounts(
    placement: Allocations, identity: HostIdentity, offered: Sequence[tuple[MdevCapacity, str]], server: str
) -> dict[str, int]:
    """Return how many mediated devices Placement has allocated to a server, by the address of their parent."""
    allocations = placement.get_allocations(server)["allocations"]
    by_name = {
        row["name"]: allocations[row["uuid"]]["resources"]
        for row in placement.list_providers(in_tree=identity.uuid)
        if row["uuid"] in allocations
    }
    return {
        capacity.parent: amount
        for capacity, name in offered
        if (amount := by_name.get(format_provider_name(identity.node, capacity.parent), {}).get(name))
    }


def choose(
    state: HostState, types: Sequence[MdevType], amounts: Mapping[str, int], held: Sequence[MediatedDevice]
) -> tuple[MediatedDevice, ...] | None:
    """Choose existing devices that no guest has, and then UUIDs for new ones. Returns None if there are too few."""
    chosen: list[MediatedDevice] = []
    for capacity, _ in mdev.list_offered(state.mdevs, types):
        taken = {device.uuid for device in held if device.parent == capacity.parent}
        amount = amounts.get(capacity.parent, 0)
        if amount and len(taken) + amount > capacity.total:
            return None
        uuids = [uuid for uuid in capacity.existing if uuid not in taken][:amount]
        uuids += [ids.new_uuid() for _ in range(amount - len(uuids))]
        chosen += [MediatedDevice(uuid, capacity.parent, capacity.type) for uuid in uuids]
    return tuple(chosen) if len(chosen) == sum(amounts.values()) else None
