"""The description of a twin of a Nova cloud, which `kilonova up --from-nova` stores in the state directory."""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.core.pci.devices import PciDevice


class TwinHost(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A host that was up in Nova. Memory is in MiB, disk in GiB.

    cell: the UUID of its cell.
    reserved, ratios: by resource class.
    numa_topology: without usage, serialized by `core.numa.serialization`.
    device_spec: values of `[pci] device_spec` that select all its devices, with their tags.
    cards_in_placement: its PCI cards have resource providers.
    has_metrics: it reported CPU metrics.
    """

    host: str
    node: str
    uuid: str
    cell: str
    hypervisor_type: str
    hypervisor_version: int
    vcpus: int
    memory_mb: int
    local_gb: int
    free_disk_gb: int | None = None
    host_ip: str | None = None
    cpu_info: dict[str, Any] = {}
    supported_instances: tuple[tuple[str, str, str], ...] = ()
    reserved: dict[str, int] = {}
    ratios: dict[str, float] = {}
    numa_topology: str | None = None
    devices: tuple[PciDevice, ...] = ()
    device_spec: tuple[str, ...] = ()
    cards_in_placement: bool = False
    has_metrics: bool = False


class Twin(msgspec.Struct, frozen=True, kw_only=True):
    """The facts that a twin needs besides its databases.

    copied_at: in ISO 8601.
    cells: the UUIDs of the cells other than cell0. Their files are cell1.db, cell2.db and so on, in this order.
    down_hosts: the names of the hosts that were down. No agent serves them.
    has_images: the image service has placeholders for the images of Nova's servers.
    """

    copied_at: str = ""
    cells: tuple[str, ...] = ()
    hosts: tuple[TwinHost, ...] = ()
    down_hosts: tuple[str, ...] = ()
    has_images: bool = False

    @property
    def cell_files(self) -> dict[str, str]:
        """The name of each cell's SQLite file, by its UUID."""
        return {uuid: f"cell{number}.db" for number, uuid in enumerate(self.cells, 1)}

    @property
    def host_count(self) -> int:
        return len(self.hosts) + len(self.down_hosts)
