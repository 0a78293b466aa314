"""Client for Ironic (v1): nodes and their ports, which only administrators and services can read."""

from __future__ import annotations

from functools import partial
from typing import Final, Protocol

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, Errors, RestClient, format_query, quote_segment
from kilonova.core.errors import NotFound

VERSION: Final = "1.38"
_FIELDS: Final = "uuid,instance_uuid,provision_state,properties"


class NodeNotFound(NotFound):
    code, message = "node_not_found", "Node {node} could not be found."


class BareMetal(Protocol):
    """Calls that compute makes to the bare metal service."""

    def list_nodes(self) -> list[Doc]: ...

    def show_node(self, node: str) -> Doc: ...

    def list_ports(self, node: str) -> list[Doc]: ...


class HttpBareMetal:
    """The bare metal service over its REST API. The endpoint is the root of the service, without `/v1`."""

    def __init__(self, rest: RestClient) -> None:
        self._rest = rest

    def list_nodes(self) -> list[Doc]:
        """Return all nodes with uuid, instance_uuid, provision_state and properties. Raises EndpointNotFound."""
        return pagination.read_all(partial(self._rest.get, version=VERSION), "/v1/nodes", "nodes", {"fields": _FIELDS})

    def show_node(self, node: str) -> Doc:
        """Return one node with the keys of `list_nodes`. Raises NodeNotFound and EndpointNotFound."""
        path = f"/v1/nodes/{quote_segment(node)}" + format_query({"fields": _FIELDS})
        return dict(self._rest.call("GET", path, errors=_NODE, version=VERSION, node=node))

    def list_ports(self, node: str) -> list[Doc]:
        """Return the ports of a node, with their MAC address as `address`. Raises NodeNotFound."""
        path = f"/v1/nodes/{quote_segment(node)}/ports"
        return pagination.read_all(partial(self._rest.get, errors=_NODE, version=VERSION, node=node), path, "ports")


_NODE: Final[Errors] = {404: NodeNotFound, 400: NodeNotFound}
"""Ironic responds with 400 if the identifier is neither a valid node uuid nor a valid name."""
