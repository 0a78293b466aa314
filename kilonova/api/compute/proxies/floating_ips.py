"""/os-floating-ips, until 2.35: a proxy for the project's floating IPs in the network service."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.clients.network import NoMoreFixedIps
from kilonova.compute import floating_ips
from kilonova.http.fields import Field, Obj, Str
from kilonova.http.operation import Op
from kilonova.http.views import Out, View, attr

_RULE = "os_compute_api:os-floating-ips:"
_POOL = Obj(Field("pool", Str(null=True)), open=True, null=True)

FLOATING_IP = View(
    "floating_ip",
    Out("id", attr("id")),
    Out("ip", attr("address")),
    Out("fixed_ip", attr("fixed_address")),
    Out("instance_id", attr("server")),
    Out("pool", attr("pool")),
)


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the floating IPs of the project."""
    return {"floating_ips": FLOATING_IP.render_list(floating_ips.list_all(req.api, req.ctx), req)}


def create(req: ComputeRequest) -> dict[str, Any]:
    """Allocate a floating IP."""
    return {
        "floating_ip": FLOATING_IP.render(floating_ips.allocate(req.api, req.ctx, (req.body or {}).get("pool")), req)
    }


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show a floating IP."""
    return {"floating_ip": FLOATING_IP.render(floating_ips.find(req.api, req.ctx, req.path["id"]), req)}


def delete(req: ComputeRequest) -> None:
    """Release a floating IP."""
    floating_ips.release(req.api, req.ctx, req.path["id"])


OPS: Final = (
    Op("GET", "/os-floating-ips", index, policy=_RULE + "list", until="2.35"),
    Op(
        "POST", "/os-floating-ips", create, policy=_RULE + "create", body=_POOL, errors=(400, 403, 404),
        faults={NoMoreFixedIps: 404}, until="2.35",
    ),
    Op("GET", "/os-floating-ips/{id}", show, policy=_RULE + "show", errors=(400, 404), until="2.35"),
    Op(
        "DELETE", "/os-floating-ips/{id}", delete, policy=_RULE + "delete", ok=202, errors=(400, 403, 404, 409),
        until="2.35",
    ),
)  # fmt: skip
