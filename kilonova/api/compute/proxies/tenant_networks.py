"""/os-tenant-networks, until 2.35: a proxy that shows the ids and names of networks."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import networks
from kilonova.http.operation import Op
from kilonova.http.views import Out, View, item

_RULE = "os_compute_api:os-tenant-networks:"


def _get_cidr(network: Any, req: ComputeRequest) -> str:
    """Return the string `None` (not null), as Nova does: CIDRs belong to subnets, not to networks."""
    return "None"


NETWORK = View("network", Out("id", item("id")), Out("label", item("name")), Out("cidr", _get_cidr))


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the networks that the caller may see."""
    return {"networks": NETWORK.render_list(networks.list_all(req.api, req.ctx), req)}


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show a network."""
    return {"network": NETWORK.render(networks.find(req.api, req.ctx, req.path["id"]), req)}


OPS: Final = (
    Op("GET", "/os-tenant-networks", index, policy=_RULE + "list", until="2.35"),
    Op("GET", "/os-tenant-networks/{id}", show, policy=_RULE + "show", errors=(404,), until="2.35"),
)
