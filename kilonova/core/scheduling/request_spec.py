"""The scheduler's input, `RequestSpec`, and its output, `Selection`.

The same structs are used in the database, on the bus and in the code. New fields must be optional, so that specs and
messages of the previous release stay readable.
"""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.core.pci.requests import PciRequest


class FlavorSpec(msgspec.Struct, frozen=True, omit_defaults=True):
    """A copy of a flavor, embedded in a server or request spec. Memory and swap are in MiB, disks in GiB."""

    id: int
    flavorid: str
    name: str
    memory_mb: int
    vcpus: int
    root_gb: int
    ephemeral_gb: int = 0
    swap: int = 0
    rxtx_factor: float | None = 1.0
    disabled: bool = False
    is_public: bool = True
    description: str | None = None
    extra_specs: dict[str, str] = {}


class ImageSpec(msgspec.Struct, frozen=True, omit_defaults=True):
    """The fields of an image that compute needs. size is in bytes, min_ram in MiB, min_disk in GiB."""

    id: str | None = None
    name: str | None = None
    status: str = "active"
    size: int = 0
    min_ram: int = 0
    min_disk: int = 0
    disk_format: str | None = None
    container_format: str | None = None
    checksum: str | None = None
    owner: str | None = None
    properties: dict[str, Any] = {}


class Destination(msgspec.Struct, frozen=True, omit_defaults=True):
    """Restrictions on the destination host of a scheduling request.

    aggregates: the host must be in at least one aggregate (UUID) of each inner tuple.
    """

    host: str | None = None
    node: str | None = None
    cell: str | None = None
    aggregates: tuple[tuple[str, ...], ...] = ()
    forbidden_aggregates: tuple[str, ...] = ()
    allow_cross_cell_move: bool = False


class GroupSpec(msgspec.Struct, frozen=True, omit_defaults=True):
    """The server group of a request, with the hosts its members are on when the request is made.

    failed_hosts: hosts whose members do not count, because the group is being recovered from them.
    """

    uuid: str
    policy: str
    rules: dict[str, int] = {}
    hosts: tuple[str, ...] = ()
    members: tuple[str, ...] = ()
    failed_hosts: tuple[str, ...] = ()


class ResourceGroup(msgspec.Struct, frozen=True, omit_defaults=True):
    """A Placement request group: resources and traits that a single provider must have.

    requester: the group's suffix in the query. It identifies the port, PCI device or device profile that needs the
    group.
    """

    requester: str
    resources: dict[str, int] = {}
    required: tuple[str, ...] = ()
    forbidden: tuple[str, ...] = ()


class RequestSpec(msgspec.Struct, frozen=True, omit_defaults=True):
    """A scheduling request for `num_instances` identical servers. is_bfv: whether they boot from volume."""

    project_id: str
    user_id: str
    flavor: FlavorSpec
    image: ImageSpec = ImageSpec()
    num_instances: int = 1
    is_bfv: bool = False
    availability_zone: str | None = None
    force_hosts: tuple[str, ...] = ()
    force_nodes: tuple[str, ...] = ()
    ignore_hosts: tuple[str, ...] = ()
    requested_destination: Destination | None = None
    scheduler_hints: dict[str, list[str]] = {}
    group: GroupSpec | None = None
    security_groups: tuple[str, ...] = ()
    requested_networks: tuple[dict[str, Any], ...] = ()
    requested_resources: tuple[ResourceGroup, ...] = ()
    pci_requests: tuple[PciRequest, ...] = ()


class Selection(msgspec.Struct, frozen=True, omit_defaults=True):
    """A host that the scheduler selected for a server.

    allocation_request: the JSON of Placement's allocation candidate, used to claim the host's resources.
    """

    host: str
    node: str
    provider_uuid: str
    cell_uuid: str
    allocation_request: str
    allocation_request_version: str = "1.36"
    availability_zone: str | None = None
    limits: dict[str, float] = {}
