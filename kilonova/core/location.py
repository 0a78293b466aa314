"""Where a server is, with all that depends on its host and flavor. A move replaces one location by another."""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.core.scheduling.port_resources import Resources
from kilonova.core.scheduling.request_spec import FlavorSpec


class Location(msgspec.Struct, frozen=True, omit_defaults=True):
    """The source or the destination of a move. host is None for a server that is shelved and offloaded.

    allocations: what the server holds there in Placement. ports: by port id, the `allocation` and `resources` of ports
    that need resources (`port_resources`). numa_topology, pci_requests: as in `ServerExtra`.
    """

    flavor: FlavorSpec
    host: str | None = None
    node: str | None = None
    compute_id: str | None = None
    availability_zone: str | None = None
    allocations: Resources = {}
    ports: dict[str, dict[str, Any]] = {}
    numa_topology: str | None = None
    pci_requests: str | None = None

    @property
    def columns(self) -> dict[str, Any]:
        """The columns of a server that is at this location."""
        sizes = ("vcpus", "memory_mb", "root_gb", "ephemeral_gb")
        return (
            {name: getattr(self, name) for name in ("host", "node", "compute_id", "availability_zone")}
            | {name: getattr(self.flavor, name) for name in sizes}
            | {"flavor": msgspec.to_builtins(self.flavor), "instance_type_id": self.flavor.id}
        )
