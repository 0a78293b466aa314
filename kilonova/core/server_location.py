"""A server's host, flavor and allocated resources, which a migration or resize replaces as a whole."""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.core.scheduling.port_resources import Resources
from kilonova.core.scheduling.request_spec import FlavorSpec


class Location(msgspec.Struct, frozen=True, omit_defaults=True):
    """The source or destination of a server's migration or resize: a host, and the server's resources on it.

    host: None for a shelved and offloaded server.
    allocations: the server's Placement allocations on that host.
    ports: maps the id of each port with a resource request to its `allocation` and `resources` (see `port_resources`).
    numa_topology, pci_requests: JSON, as in the `instance_extra` table.
    port_devices: maps the id of each SR-IOV or vDPA port to the binding profile entries of its function on that host.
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
    port_devices: dict[str, dict[str, Any]] = {}

    @property
    def columns(self) -> dict[str, Any]:
        """The values of the database columns of a server at this location."""
        sizes = ("vcpus", "memory_mb", "root_gb", "ephemeral_gb")
        return (
            {name: getattr(self, name) for name in ("host", "node", "compute_id", "availability_zone")}
            | {name: getattr(self.flavor, name) for name in sizes}
            | {"flavor": msgspec.to_builtins(self.flavor), "instance_type_id": self.flavor.id}
        )
