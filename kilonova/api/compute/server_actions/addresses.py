"""Server actions that add and remove fixed and floating IP addresses, and refresh network information."""

from __future__ import annotations

from typing import Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.servers.actions import ServerLocked
from kilonova.compute.servers.network import addresses
from kilonova.core.errors import KilonovaError
from kilonova.http.fields import IP, Any_, Field, Obj, Raw
from kilonova.http.operation import Op

_PATH = "/servers/{id}/action"
_FIXED, _FLOATING = "os_compute_api:os-multinic:", "os_compute_api:os-floating-ips:"
_NETWORK = Obj(Field("networkId", Raw({"type": ["string", "number"], "minLength": 1, "maxLength": 36}), required=True))
_ADDRESS = Obj(Field("address", IP, required=True))
_LOCKED: Final[dict[type[KilonovaError], int]] = {ServerLocked: 400}
"""addFixedIp and removeFixedIp declare no 409, so a locked server gets 400."""


def add_fixed(req: ServerRequest) -> None:
    """Add a fixed IP address to a server, on a network that it is already connected to."""
    addresses.add_fixed(req.api, req.ctx, req.target, str(req.body["networkId"]))


def remove_fixed(req: ServerRequest) -> None:
    """Remove a fixed IP address from a server."""
    addresses.remove_fixed(req.api, req.ctx, req.target, req.body["address"])


def add_floating(req: ServerRequest) -> None:
    """Associate a floating IP address with a server."""
    addresses.associate(req.api, req.ctx, req.target, req.body["address"], req.body.get("fixed_address"))


def remove_floating(req: ServerRequest) -> None:
    """Disassociate a floating IP address from a server."""
    addresses.disassociate(req.api, req.ctx, req.target, req.body["address"])


def inject_network_info(req: ServerRequest) -> None:
    """Refresh a server's network information from the network service."""
    addresses.inject_network_info(req.api, req.ctx, req.target)


OPS: Final = (
    Op(
        "POST", _PATH, add_fixed, action="addFixedIp", policy=_FIXED + "add", target=find_server, body=_NETWORK, ok=202,
        errors=(400, 404), faults=_LOCKED, until="2.43",
    ),
    Op(
        "POST", _PATH, remove_fixed, action="removeFixedIp", policy=_FIXED + "remove", target=find_server,
        body=_ADDRESS,
        ok=202, errors=(400, 404), faults=_LOCKED, until="2.43",
    ),
    Op(
        "POST", _PATH, add_floating, action="addFloatingIp", policy=_FLOATING + "add", target=find_server,
        body=_ADDRESS.plus(Field("fixed_address", IP)), ok=202, errors=(400, 403, 404), until="2.43",
    ),
    Op(
        "POST", _PATH, remove_floating, action="removeFloatingIp", policy=_FLOATING + "remove", target=find_server,
        body=_ADDRESS, ok=202, errors=(400, 403, 404, 409), until="2.43",
    ),
    Op(
        "POST", _PATH, inject_network_info, action="injectNetworkInfo",
        policy="os_compute_api:os-admin-actions:inject_network_info",
        target=find_server, body=Any_, ok=202, errors=(404, 409),
    ),
)  # fmt: skip
