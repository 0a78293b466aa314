"""Pools of a host's free PCI devices, and the allocation of devices from them.

A pool counts devices with the same vendor, product, type, NUMA node, tags and resource provider.

If both a physical function (PF) and its virtual functions (VFs) are assignable, they form a "family" with separate
pools: allocating a VF blocks the PF, and allocating the PF blocks its VFs. A PF or vDPA device is only given to
requests for that type.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Final

import msgspec
from msgspec.structs import replace

from kilonova.core.data_classes import dataclass
from kilonova.core.pci.devices import AssignableDevice, DeviceType
from kilonova.core.pci.requests import NumaPolicy, PciRequest

_ONLY_BY_TYPE: Final = frozenset({"type-PF", "type-VDPA"})
_CHECKED_BY_PLACEMENT: Final = frozenset({"resource_class", "traits"})
"""Keys of an alias that are not compared with pools: Placement has chosen providers that satisfy them."""


class Pool(msgspec.Struct, frozen=True, omit_defaults=True, gc=False):
    """A count of identical free PCI devices on a host.

    family: address of the physical function, if both it and its virtual functions are assignable.
    provider: PCI address of the card that is the devices' resource provider, if PCI devices are tracked in Placement.
    provider_uuid: the UUID of that provider, if Nova has chosen it.
    """

    vendor_id: str
    product_id: str
    count: int
    dev_type: DeviceType = "type-PCI"
    numa_node: int | None = None
    tags: tuple[tuple[str, str], ...] = ()
    family: str | None = None
    provider: str | None = None
    provider_uuid: str | None = None

    @property
    def kind(self) -> Pool:
        """A copy of the pool with a count of 0, used as a key for its kind of device."""
        return replace(self, count=0)


Pools = tuple[Pool, ...]


@dataclass(frozen=True, slots=True)
class NumaLocality:
    """The NUMA cells of a guest on the host, and all cells that share a socket with one of them."""

    cells: frozenset[int]
    sockets: frozenset[int] = frozenset()


@dataclass(frozen=True, slots=True)
class NoDevice:
    """The reason why a PCI request cannot be satisfied. reason: a format string with `{}` for each of `numbers`."""

    reason: str
    numbers: tuple[object, ...]

    def __str__(self) -> str:
        return self.reason.format(*self.numbers)


def get_pool_key(offered: AssignableDevice, families: frozenset[str], *, providers: bool = False) -> Pool:
    """Return the key of the pool to which the PCI device `offered` belongs: a Pool with a count of 0.

    families: addresses of the physical functions that are assignable along with their virtual functions.
    providers: separate the pools by card, for PCI in Placement.
    """
    device = offered.device
    card = device.parent or device.address
    return Pool(
        device.vendor_id,
        device.product_id,
        0,
        device.dev_type,
        device.numa_node,
        tuple(sorted(offered.tags.items())),
        card if card in families else None,
        card if providers else None,
    )


def find_families(devices: Iterable[AssignableDevice]) -> frozenset[str]:
    """Return the addresses of the assignable physical functions that also have assignable virtual functions."""
    rows = list(devices)
    physical = {row.device.address for row in rows if row.device.dev_type == "type-PF"}
    return frozenset(row.device.parent for row in rows if row.device.parent in physical)


def build_pools(devices: Sequence[AssignableDevice], taken: Iterable[str] = (), *, providers: bool = False) -> Pools:
    """Group the free devices into pools, in a deterministic order.

    taken: addresses of the devices in use.
    providers: separate the pools by card, for PCI in Placement.
    """
    families = find_families(devices)
    count = Counter(get_pool_key(row, families, providers=providers) for row in list_free(devices, taken))
    return tuple(sorted((replace(kind, count=number) for kind, number in count.items()), key=msgspec.json.encode))


def list_free(devices: Sequence[AssignableDevice], taken: Iterable[str]) -> list[AssignableDevice]:
    """Return the devices that are free: not in use, and not blocked by a parent PF or child VF that is in use."""
    used = frozenset(taken)
    used_parents = {row.device.parent for row in devices if row.device.address in used and row.device.parent}
    return [
        row
        for row in devices
        if row.device.address not in used and row.device.address not in used_parents and row.device.parent not in used
    ]


def allocate(
    pools: Pools,
    requests: Sequence[PciRequest],
    near: NumaLocality | None = None,
    providers: Mapping[str, Sequence[str]] | None = None,
) -> tuple[Pools, list[list[tuple[Pool, int]]]] | NoDevice:
    """Allocate devices from the pools for all PCI requests; return NoDevice if a request cannot be satisfied.

    Otherwise returns the remaining pools and, per request, the allocated (pool key, count) pairs.
    near: the guest's NUMA cells; None for a guest without a topology.
    providers: maps a PCI request id to the providers from which its devices must come, one per device.
    """
    allocated = []
    for request in requests:
        from_providers = None if providers is None else providers.get(request.id)
        result = _allocate_request(pools, request, near, from_providers)
        if isinstance(result, NoDevice):
            return result
        pools, picked = result
        allocated.append(picked)
    return pools, allocated


def _allocate_request(
    pools: Pools, request: PciRequest, near: NumaLocality | None, providers: Sequence[str] | None
) -> tuple[Pools, list[tuple[Pool, int]]] | NoDevice:
    policy = request.numa_policy or "legacy"
    remaining = None if providers is None else Counter(providers)
    picked: Counter[Pool] = Counter()
    free_pools = pools
    for _ in range(request.count):
        usable = [
            pool
            for pool in free_pools
            if _matches(pool, request)
            and _is_near(pool, near, policy)
            and (remaining is None or remaining[pool.provider or ""] > 0)
        ]
        if not usable:
            return _explain_shortage(pools, request, near, policy, picked.total())
        pool = min(usable, key=lambda pool: _pool_sort_key(pool, near, free_pools))
        free_pools = _remove_one(free_pools, pool)
        picked[pool.kind] += 1
        if remaining is not None:
            remaining[pool.provider or ""] -= 1
    return free_pools, list(picked.items())


def _explain_shortage(
    pools: Pools, request: PciRequest, near: NumaLocality | None, policy: NumaPolicy, available: int
) -> NoDevice:
    name = request.alias or _describe_port(request)
    matching = [pool for pool in pools if _matches(pool, request)]
    anywhere = sum(pool.count for pool in matching)
    local = sum(pool.count for pool in matching if _is_near(pool, near, policy))
    if local < anywhere:
        return NoDevice(
            "{} of its {} free devices of {} are where policy {} wants them, wanted {}",
            (local, anywhere, name, policy, request.count),
        )
    return NoDevice("it has {} free devices of {}, wanted {}", (available, name, request.count))


def _describe_port(request: PciRequest) -> str:
    conditions = ", ".join(f"{key}={value or 'null'}" for key, value in request.specs[0].items())
    return f"port {request.requester} ({conditions})"


def _matches(pool: Pool, request: PciRequest) -> bool:
    return any(_matches_spec(pool, spec) for spec in request.specs)


def _matches_spec(pool: Pool, spec: Mapping[str, str]) -> bool:
    defaults = dict.fromkeys(("live_migratable", "remote_managed", "trusted"), "false") | {"physical_network": ""}
    properties = {**defaults, "dev_type": pool.dev_type, **dict(pool.tags)}
    if properties["dev_type"] in _ONLY_BY_TYPE and spec.get("dev_type") != properties["dev_type"]:
        return False
    if properties["remote_managed"] == "true" and spec.get("remote_managed") != "true":
        return False
    properties |= {"vendor_id": pool.vendor_id, "product_id": pool.product_id}
    return all(properties.get(key) == value for key, value in spec.items() if key not in _CHECKED_BY_PLACEMENT)


def _is_near(pool: Pool, near: NumaLocality | None, policy: NumaPolicy) -> bool:
    if near is None or policy == "preferred":
        return True
    if policy == "socket":
        return pool.numa_node in near.sockets or pool.numa_node in near.cells
    return pool.numa_node in near.cells or (policy == "legacy" and pool.numa_node is None)


def _pool_sort_key(pool: Pool, near: NumaLocality | None, pools: Pools) -> tuple[bool, bool, int, bytes]:
    """Return a sort key that prefers NUMA-local pools, then pools that block no free PF, then pools with few tags."""
    is_far = near is not None and pool.numa_node not in near.cells
    blocks_physical = pool.family is not None and any(
        other.family == pool.family and other.dev_type == "type-PF" for other in pools
    )
    return is_far, blocks_physical, len(pool.tags), msgspec.json.encode(pool.kind)


def _remove_one(pools: Pools, taken: Pool) -> Pools:
    """Remove one device from the pool `taken`, and drop the PF or VF pools that this device blocks."""
    remaining = []
    for pool in pools:
        if pool == taken:
            pool = replace(pool, count=pool.count - 1)
        elif taken.family is not None and pool.family == taken.family and "type-PF" in (pool.dev_type, taken.dev_type):
            continue
        if pool.count:
            remaining.append(pool)
    return tuple(remaining)


# -- text


def to_json(pools: Pools) -> str:
    """Serialize PCI pools to JSON. Equal pools give equal strings."""
    return msgspec.json.encode(pools).decode()


_decode = msgspec.json.Decoder(Pools).decode


@lru_cache(maxsize=4096)
def from_json(data: str) -> Pools:
    """Parse PCI pools from JSON. Cached, because hosts with equal hardware and usage have equal JSON."""
    return _decode(data)
