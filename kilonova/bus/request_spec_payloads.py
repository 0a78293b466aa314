"""A request spec as the payload of a notification, with the names and version numbers of Nova 34."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from kilonova.bus.notification_payloads import build_flavor_payload, get_flavor_fields
from kilonova.bus.notifications import wrap_versioned
from kilonova.core import image_properties
from kilonova.core.errors import KilonovaError
from kilonova.core.numa import cpus
from kilonova.core.numa.topology import GuestTopology
from kilonova.core.pci.requests import PciRequest
from kilonova.core.scheduling.host_fit import hardware_request
from kilonova.core.scheduling.request_spec import Destination, ImageSpec, RequestSpec

_EMPTY_IMAGE_FIELDS: Final = ("visibility", "protected", "created_at", "updated_at", "direct_url", "virtual_size")
_IMAGE_FIELDS: Final = (
    "id", "name", "status", "size", "min_ram", "min_disk", "disk_format", "container_format", "checksum", "owner",
)  # fmt: skip


def build_versioned_payload(spec: RequestSpec, server: str) -> dict[str, Any]:
    """Return the versioned payload. server: uuid of the request's first server."""
    group = spec.group
    return wrap_versioned(
        "RequestSpecPayload",
        "1.1",
        {
            "instance_uuid": server,
            "project_id": spec.project_id,
            "user_id": spec.user_id,
            "num_instances": spec.num_instances,
            "availability_zone": spec.availability_zone,
            "flavor": build_flavor_payload(spec.flavor),
            "image": wrap_versioned(
                "ImageMetaPayload",
                "1.0",
                _build_image_fields(spec.image)
                | {
                    "properties": wrap_versioned("ImageMetaPropsPayload", "1.20", _select_properties(spec.image)),
                },
            ),
            "numa_topology": _build_numa_payload(_get_topology(spec), server),
            "pci_requests": wrap_versioned(
                "InstancePCIRequestsPayload",
                "1.0",
                {
                    "instance_uuid": server,
                    "requests": [
                        wrap_versioned("InstancePCIRequestPayload", "1.1", _build_pci_fields(row))
                        for row in spec.pci_requests
                    ],
                },
            ),
            "requested_destination": _build_destination_payload(spec.requested_destination),
            "force_hosts": next(iter(spec.force_hosts), None),
            "force_nodes": next(iter(spec.force_nodes), None),
            "ignore_hosts": list(spec.ignore_hosts) or None,
            "instance_group": None
            if group is None
            else wrap_versioned(
                "ServerGroupPayload",
                "1.1",
                {
                    "uuid": group.uuid,
                    "name": None,
                    "project_id": spec.project_id,
                    "user_id": spec.user_id,
                    "policies": [group.policy],
                    "policy": group.policy,
                    "hosts": list(group.hosts),
                    "members": list(group.members),
                    "rules": {name: str(value) for name, value in group.rules.items()},
                },
            ),
            "retry": None,
            "scheduler_hints": spec.scheduler_hints,
            "security_groups": list(spec.security_groups) or ["default"],
        },
    )


def build_unversioned_payload(spec: RequestSpec, server: str) -> dict[str, Any]:
    """Return the payload in the older, unversioned format."""
    flavor = spec.flavor
    return {
        "request_spec": {
            "num_instances": spec.num_instances,
            "image": _build_image_fields(spec.image) | {"properties": spec.image.properties},
            "instance_type": {"id": flavor.id} | get_flavor_fields(flavor),
            "instance_properties": {
                "uuid": server,
                "project_id": spec.project_id,
                "user_id": spec.user_id,
                "availability_zone": spec.availability_zone,
                "root_gb": flavor.root_gb,
                "ephemeral_gb": flavor.ephemeral_gb,
                "memory_mb": flavor.memory_mb,
                "vcpus": flavor.vcpus,
                "numa_topology": _build_numa_cells(_get_topology(spec)),
                "pci_requests": {
                    "instance_uuid": server,
                    "requests": [_build_pci_fields(row) for row in spec.pci_requests],
                },
            },
        }
    }


def _build_image_fields(image: ImageSpec) -> dict[str, Any]:
    """Return the image's payload fields. Fields that a request spec does not store are empty."""
    return {name: getattr(image, name) for name in _IMAGE_FIELDS} | dict.fromkeys(_EMPTY_IMAGE_FIELDS) | {"tags": None}


def _select_properties(image: ImageSpec) -> dict[str, Any]:
    """Return the image properties that Nova recognizes, under their present names and with their types."""
    values = {name: image_properties.get_value(image.properties, name) for name in image_properties.PRESENT_NAMES}
    return {name: value for name, value in sorted(values.items()) if value is not None}


def _build_pci_fields(request: PciRequest) -> dict[str, Any]:
    return {
        "request_id": request.id,
        "alias_name": request.alias,
        "count": request.count,
        "spec": list(request.specs),
        "numa_policy": request.numa_policy,
    }


def _build_destination_payload(destination: Destination | None) -> Mapping[str, Any] | None:
    if destination is None:
        return None
    cell = None
    if destination.cell is not None:
        cell = wrap_versioned("CellMappingPayload", "2.0", {"uuid": destination.cell, "name": None, "disabled": False})
    return wrap_versioned(
        "DestinationPayload",
        "1.0",
        {name: value for name in ("host", "node") if (value := getattr(destination, name))}
        | {
            "cell": cell,
            "aggregates": [",".join(uuids) for uuids in destination.aggregates] or None,
        },
    )


def _get_topology(spec: RequestSpec) -> GuestTopology | None:
    """Return the guest's NUMA topology; None if it has none or its extra specs are invalid.

    Invalid extra specs make the scheduling decision itself fail.
    """
    try:
        return hardware_request(spec.flavor, spec.image.properties, spec.pci_requests).topology
    except KilonovaError:
        return None


def _build_numa_cells(topology: GuestTopology | None) -> list[dict[str, Any]] | None:
    if topology is None:
        return None
    return [
        {
            "id": cell.id,
            "cpuset": cpus.list_cpus(cell.cpuset),
            "pcpuset": cpus.list_cpus(cell.pcpuset),
            "memory": cell.memory_mb,
            "pagesize": cell.page_size,
            "cpu_policy": topology.cpu_policy,
            "cpu_thread_policy": topology.thread_policy,
            "cpuset_reserved": None,
            "cpu_topology": None,
            "cpu_pinning_raw": None,
        }
        for cell in topology.cells
    ]


def _build_numa_payload(topology: GuestTopology | None, server: str) -> Mapping[str, Any] | None:
    if topology is None:
        return None
    return wrap_versioned(
        "InstanceNUMATopologyPayload",
        "1.0",
        {
            "instance_uuid": server,
            "emulator_threads_policy": topology.emulator_threads,
            "cells": [
                wrap_versioned("InstanceNUMACellPayload", "1.2", cell) for cell in _build_numa_cells(topology) or ()
            ],
        },
    )
