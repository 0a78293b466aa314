"""Ironic nodes, for the Compute API's os-baremetal-nodes proxy."""

from __future__ import annotations

from typing import Any

from kilonova.clients.rest import EndpointNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import NotFound


class BareMetalServiceNotFound(NotFound):
    """The service catalog has no bare metal service."""

    code, message = "no_baremetal_service", "This cloud has no bare metal service."


@dataclass(frozen=True, slots=True)
class NodeWithPorts:
    """A node as the bare metal service describes it, and the MAC addresses of its ports."""

    node: dict[str, Any]
    addresses: tuple[str, ...] = ()


def list_all(api: ApiContext) -> list[NodeWithPorts]:
    """Return all nodes, without their ports. Raises BareMetalServiceNotFound."""
    try:
        return [NodeWithPorts(node) for node in api.baremetal.list_nodes()]
    except EndpointNotFound:
        raise BareMetalServiceNotFound from None


def find(api: ApiContext, node_id: str) -> NodeWithPorts:
    """Return a node with the MAC addresses of its ports. Raises NodeNotFound and BareMetalServiceNotFound."""
    try:
        node = api.baremetal.show_node(node_id)
    except EndpointNotFound:
        raise BareMetalServiceNotFound from None
    return NodeWithPorts(node, tuple(port["address"] for port in api.baremetal.list_ports(node["uuid"])))
