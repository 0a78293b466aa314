"""/os-networks, until 2.35: a proxy that shows networks in the format of the former nova-network.

In the network service, address ranges and gateways belong to subnets, and a network can have several subnets. These
keys are therefore null, as in Nova.
"""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import networks
from kilonova.http.operation import Op
from kilonova.http.views import ABSENT, Out, View, item

_RULE = "os_compute_api:os-networks:"
_SUBNET_KEYS = (
    "cidr", "netmask", "gateway", "broadcast", "dns1", "dns2", "cidr_v6", "gateway_v6", "netmask_v6",
)  # fmt: skip
_ADMIN_KEYS = (
    "created_at", "updated_at", "deleted_at", "deleted", "injected", "bridge", "vlan", "vpn_public_address",
    "vpn_public_port", "vpn_private_address", "dhcp_start", "project_id", "host", "bridge_interface", "multi_host",
    "priority", "rxtx_base", "mtu", "dhcp_server", "enable_dhcp", "share_address",
)  # fmt: skip


def _get_null(network: Any, req: ComputeRequest) -> None:
    return None


def _get_null_if_admin(network: Any, req: ComputeRequest) -> Any:
    return None if req.ctx.is_admin else ABSENT


NETWORK = View(
    "network",
    Out("id", item("id")),
    Out("label", item("name")),
    *(Out(key, _get_null) for key in _SUBNET_KEYS),
    *(Out(key, _get_null_if_admin) for key in _ADMIN_KEYS),
)


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the networks that the caller may see."""
    return {"networks": NETWORK.render_list(networks.list_all(req.api, req.ctx), req)}


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show a network."""
    return {"network": NETWORK.render(networks.find(req.api, req.ctx, req.path["id"]), req)}


OPS: Final = (
    Op("GET", "/os-networks", index, policy=_RULE + "list", until="2.35"),
    Op("GET", "/os-networks/{id}", show, policy=_RULE + "show", errors=(404,), until="2.35"),
)
