"""Operations that Nova has removed. Their paths still exist and return 410 Gone at every microversion."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NoReturn

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute.api_context import ApiContext
from kilonova.core.errors import Gone
from kilonova.http.operation import Op


class OperationRemoved(Gone):
    """The operation existed only in old releases. The message names its replacement."""

    code = "operation_removed"
    message = (
        "{operation} has been removed from the Compute API. {instead} "
        "This resource is no longer available. No forwarding address is given."  # scripts match Nova's text
    )


_NETWORK = "The network service manages {0}."
_REMOVED: Final = {
    "Nothing replaces it.": (
        "GET /os-agents", "POST /os-agents", "PUT /os-agents/{id}", "DELETE /os-agents/{id}",
        "POST /os-certificates", "GET /os-certificates/{id}",
        "GET /os-cloudpipe", "POST /os-cloudpipe", "PUT /os-cloudpipe/{id}",
        "GET /os-fping", "GET /os-fping/{id}",
        "POST /servers/{id}/action resetNetwork",
    ),
    "Operators manage cells with the command `nova-manage cell_v2`.": (
        "POST /os-cells", "GET /os-cells", "GET /os-cells/capacities", "GET /os-cells/detail", "GET /os-cells/info",
        "POST /os-cells/sync_instances", "GET /os-cells/{id}", "PUT /os-cells/{id}", "DELETE /os-cells/{id}",
        "GET /os-cells/{id}/capacities",
    ),
    _NETWORK.format("fixed addresses, as those of ports"): (
        "GET /os-fixed-ips/{id}", "POST /os-fixed-ips/{id}/action reserve", "POST /os-fixed-ips/{id}/action unreserve",
    ),
    _NETWORK.format("floating IPs and their names"): (
        "GET /os-floating-ip-dns", "PUT /os-floating-ip-dns/{id}", "DELETE /os-floating-ip-dns/{id}",
        "GET /os-floating-ip-dns/{domain_id}/entries/{id}", "PUT /os-floating-ip-dns/{domain_id}/entries/{id}",
        "DELETE /os-floating-ip-dns/{domain_id}/entries/{id}",
        "GET /os-floating-ips-bulk", "POST /os-floating-ips-bulk", "GET /os-floating-ips-bulk/{id}",
        "PUT /os-floating-ips-bulk/{id}",
    ),
    _NETWORK.format("networks"): (
        "POST /os-networks", "POST /os-networks/add", "DELETE /os-networks/{id}",
        "POST /os-networks/{id}/action associate_host", "POST /os-networks/{id}/action disassociate",
        "POST /os-networks/{id}/action disassociate_host", "POST /os-networks/{id}/action disassociate_project",
        "POST /os-tenant-networks", "DELETE /os-tenant-networks/{id}",
    ),
    _NETWORK.format("security groups and their default rules"): (
        "GET /os-security-group-default-rules", "POST /os-security-group-default-rules",
        "GET /os-security-group-default-rules/{id}", "DELETE /os-security-group-default-rules/{id}",
    ),
    "GET /servers/{server_id}/os-interface lists the interfaces of a server.": (
        "GET /servers/{server_id}/os-virtual-interfaces",
    ),
    "POST /servers/{server_id}/remote-consoles opens a console.": (
        "POST /servers/{id}/action os-getRDPConsole",
        "GET /servers/{server_id}/consoles", "POST /servers/{server_id}/consoles",
        "GET /servers/{server_id}/consoles/{id}", "DELETE /servers/{server_id}/consoles/{id}",
    ),
}  # fmt: skip
"""The removed operations (method, path, action), keyed by the sentence that names their replacement."""


def _build_handler(operation: str, instead: str) -> Callable[[ComputeRequest], NoReturn]:
    def handler(req: ComputeRequest) -> NoReturn:
        raise OperationRemoved(operation=operation, instead=instead)

    handler.__doc__ = f"Removed. {instead}"
    return handler


def _build_op(operation: str, instead: str) -> Op[ApiContext, Any]:
    method, path, *action = operation.split()
    return Op(
        method, path, _build_handler(operation, instead), ok=410, errors=(410,), action=action[0] if action else None
    )


# `ok` is 410 because that is the only status that an authenticated caller gets.
OPS: Final = tuple(
    _build_op(operation, instead) for instead, operations in _REMOVED.items() for operation in operations
)
