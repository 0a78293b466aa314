"""Converts a server's NUMA topology and PCI requests between Nova's form and Kilonova's."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import msgspec

from kilonova.core.numa.cpus import MAX_CPUS, list_cpus, parse, to_mask
from kilonova.core.numa.topology import GuestCell, GuestTopology
from kilonova.core.pci.ports import ALL_VNIC_TYPES
from kilonova.core.pci.requests import PciRequest
from kilonova.takeover.formats.versioned_objects import wrap
from kilonova.takeover.rows import Row, check_types


def mask_from_nova(numbers: Collection[int]) -> int:
    """Convert a set of CPUs. Raises ValueError for a number whose mask might fill the memory."""
    if any(number >= MAX_CPUS for number in numbers):
        raise ValueError("a CPU's number is too high")
    return to_mask(numbers)


def topology_from_nova(fields: Row, *, on_host: bool) -> GuestTopology:
    """Convert an InstanceNUMATopology. on_host: it is fitted to a host, so the id of a cell is the host's."""
    cells, first = fields["cells"], fields["cells"][0]
    policy: Any = first.get("cpu_policy") or ("dedicated" if first.get("cpu_pinning_raw") else "shared")
    converted = tuple(_cell_from_nova(number, cell, policy, on_host) for number, cell in enumerate(cells))
    threads, emulator = first.get("cpu_thread_policy"), fields.get("emulator_threads_policy")
    return check_types(GuestTopology(converted, policy, threads, emulator))


def _cell_from_nova(number: int, cell: Row, policy: str, on_host: bool) -> GuestCell:
    if "mem" in cell:  # as Juno has stored it
        cell = cell | {"cpuset": list_cpus(parse(cell.get("cpus") or "")), "memory": cell["mem"].get("total", 0)}
    shared, dedicated = mask_from_nova(cell["cpuset"]), mask_from_nova(cell.get("pcpuset") or ())
    if policy == "dedicated":  # before Victoria, all CPUs were in `cpuset`
        shared, dedicated = 0, shared | dedicated
    if not on_host:
        return GuestCell(number, shared, dedicated, cell["memory"], cell.get("pagesize"))
    pinning = sorted((int(guest), int(host)) for guest, host in (cell.get("cpu_pinning_raw") or {}).items())
    mask_from_nova([cell["id"], *(cpu for pair in pinning for cpu in pair)])  # these become masks later
    threads, cpus = (cell.get("cpu_topology") or {}).get("threads") or 1, list_cpus(shared | dedicated)
    cores = [to_mask(cpus[start : start + threads]) for start in range(0, len(cpus), threads)] if threads > 1 else []
    emulator = mask_from_nova(cell.get("cpuset_reserved") or ())
    size = cell.get("pagesize")
    return GuestCell(
        number, shared, dedicated, cell["memory"], size, cell["id"], tuple(pinning), emulator, tuple(cores)
    )


def topology_to_nova(topology: GuestTopology, server: str) -> Row:
    """Return an InstanceNUMATopology."""
    cells = [_cell_to_nova(cell, topology) for cell in topology.cells]
    return wrap(
        "InstanceNUMATopology", instance_uuid=server, cells=cells, emulator_threads_policy=topology.emulator_threads
    )


def _cell_to_nova(cell: GuestCell, topology: GuestTopology) -> Row:
    threads, count = max((core.bit_count() for core in cell.siblings), default=1), len(cell.pinning)
    cpus = wrap("VirtCPUTopology", sockets=1, cores=count // threads, threads=threads) if count else None
    return wrap(
        "InstanceNUMACell",
        id=cell.id if cell.host_cell is None else cell.host_cell,
        cpuset=list_cpus(cell.cpuset),
        pcpuset=list_cpus(cell.pcpuset),
        cpuset_reserved=list_cpus(cell.emulator) or None,
        memory=cell.memory_mb,
        pagesize=cell.page_size,
        cpu_topology=cpus,
        cpu_pinning_raw={str(guest): host for guest, host in cell.pinning} or None,
        cpu_policy=topology.cpu_policy,
        cpu_thread_policy=topology.thread_policy,
    )


def pci_request_from_nova(fields: Row) -> PciRequest:
    """Convert an InstancePCIRequest. Raises msgspec.ValidationError."""
    document = {
        "id": fields.get("request_id") or fields.get("alias_name") or "",
        "count": fields["count"],
        "specs": [
            {key: str(value) for key, value in spec.items() if value is not None} for spec in fields["spec"] or ()
        ],
        "alias": fields.get("alias_name"),
        "numa_policy": fields.get("numa_policy"),
        "requester": fields.get("requester_id"),
    }
    return msgspec.convert(document, PciRequest)


def assign_ports(requests: list[PciRequest], vifs: list[Row]) -> list[PciRequest]:
    """Name the port of each request that is not for an alias, which Nova has done only since Stein.

    vifs: of the info cache. A request for which no port remains is left out: its port was detached.
    """
    taken = {request.requester for request in requests}
    free = [vif for vif in vifs if vif.get("vnic_type") in ALL_VNIC_TYPES and vif["id"] not in taken]
    assigned = []
    for request in requests:
        if request.alias or request.requester:
            assigned.append(request)
        elif free:
            wanted = {spec.get("physical_network") for spec in request.specs}
            vif = max(free, key=lambda vif: (vif.get("profile") or {}).get("physical_network") in wanted)
            free.remove(vif)
            assigned.append(msgspec.structs.replace(request, requester=vif["id"], id=request.id or vif["id"]))
    return assigned


def pci_request_to_nova(request: PciRequest) -> dict[str, Any]:
    """Return the fields of an InstancePCIRequest."""
    return {
        "request_id": request.id,
        "count": request.count,
        "spec": list(request.specs),
        "alias_name": request.alias,
        "is_new": False,
        "numa_policy": request.numa_policy,
        "requester_id": request.requester,
    }
