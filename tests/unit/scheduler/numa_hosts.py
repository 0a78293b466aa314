"""Builders of host states with NUMA cells and PCI pools, and of flavors that request them."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from kilonova.core.numa.cpus import to_mask
from kilonova.core.numa.serialization import dump_host
from kilonova.core.numa.topology import HostCell, HostTopology, Pages
from kilonova.core.pci.devices import AssignableDevice, PciDevice
from kilonova.core.pci.pools import build_pools, to_json
from kilonova.core.pci.requests import PciRequest
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.scheduler.host_state import (
    HostState,
)
from tests.scheduler.host_states import state

CELLS = tuple(
    HostCell(
        number,
        to_mask(range(8 * number, 8 * number + 2)),
        to_mask(range(8 * number + 2, 8 * number + 8)),
        4096,
        pages=(Pages(4, 524288), Pages(2048, 1024)),
        socket=number,
    )
    for number in (0, 1)
)
BUSY = replace(CELLS[0], pinned=to_mask([2, 3, 4, 5])), replace(CELLS[1], pinned=to_mask([10, 11, 12, 13, 14]))
GPUS = build_pools([AssignableDevice(PciDevice(f"0000:8{n}:00.0", "10de", "20b5", numa_node=n)) for n in (0, 1)])


def host(cells: tuple[HostCell, ...] = CELLS, pools: Any = (), **values: Any) -> HostState:
    topology = dump_host(HostTopology(cells)) if cells else None
    return state(numa_topology=topology, pci_stats=to_json(pools) if pools else None, **values)


def flavor(vcpus: int = 2, memory_mb: int = 1024, **specs: str) -> FlavorSpec:
    named = {f"hw:{key}": value for key, value in specs.items()}
    return FlavorSpec(id=1, flavorid="1", name="f", memory_mb=memory_mb, vcpus=vcpus, root_gb=1, extra_specs=named)


def gpus(count: int = 1, policy: Any = None) -> tuple[PciRequest, ...]:
    return (PciRequest("r", count, ({"vendor_id": "10de", "product_id": "20b5"},), "gpu", policy),)
