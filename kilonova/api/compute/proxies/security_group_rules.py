"""/os-security-group-rules, until 2.35: a proxy for ingress rules in the network service."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.api.compute.server_security_groups import format_rule
from kilonova.clients.rest import RemoteConflict
from kilonova.compute import security_groups
from kilonova.compute.security_group_rules import to_neutron_rule
from kilonova.http.fields import UUID, AnyOf, Converted, Field, Int, Obj, Str, nullable, wrap
from kilonova.http.operation import Op

_RULE = "os_compute_api:os-security-groups:rule:"
_PORT = Converted(AnyOf(Int(null=True), Str(pattern=r"^ *-?[0-9]{1,9} *$")), int)
_CREATE = wrap(
    "security_group_rule",
    Obj(
        Field("parent_group_id", UUID, required=True),
        Field("ip_protocol", Str(null=True)),
        Field("from_port", _PORT),
        Field("to_port", _PORT),
        Field("cidr", Str(null=True)),
        Field("group_id", nullable(UUID)),
        open=True,
    ),
    open=True,
)


def create(req: ComputeRequest) -> dict[str, Any]:
    """Create an ingress rule in a security group."""
    body = req.body["security_group_rule"]
    ports = body.get("from_port"), body.get("to_port")
    neutron_rule = to_neutron_rule(body.get("ip_protocol"), *ports, cidr=body.get("cidr"), source=body.get("group_id"))
    rule, source = security_groups.add_rule(req.api, req.ctx, body["parent_group_id"], neutron_rule)
    return {"security_group_rule": format_rule(rule, source)}


def delete(req: ComputeRequest) -> None:
    """Delete a rule of a security group."""
    security_groups.delete_rule(req.api, req.ctx, req.path["id"])


OPS: Final = (
    Op(
        "POST", "/os-security-group-rules", create, policy=_RULE + "create", body=_CREATE, errors=(400, 403, 404),
        faults={RemoteConflict: 400}, until="2.35",
    ),
    Op(
        "DELETE", "/os-security-group-rules/{id}", delete, policy=_RULE + "delete", ok=202, errors=(400, 404, 409),
        until="2.35",
    ),
)  # fmt: skip
