"""Server actions that add a security group to a server's ports, or remove it from them."""

from __future__ import annotations

from typing import Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.servers.network import security_groups
from kilonova.http.fields import Field, Obj, Str
from kilonova.http.operation import Op

_RULE = "os_compute_api:os-security-groups:"
_BODY = Obj(Field("name", Str(1), required=True))


def add(req: ServerRequest) -> None:
    """Add a security group to a server."""
    security_groups.add(req.api, req.ctx, req.target, req.body["name"])


def remove(req: ServerRequest) -> None:
    """Remove a security group from a server."""
    security_groups.remove(req.api, req.ctx, req.target, req.body["name"])


OPS: Final = (
    Op(
        "POST", "/servers/{id}/action", add, action="addSecurityGroup", policy=_RULE + "add", target=find_server,
        body=_BODY, ok=202, errors=(400, 404, 409),
    ),
    Op(
        "POST", "/servers/{id}/action", remove, action="removeSecurityGroup", policy=_RULE + "remove",
        target=find_server, body=_BODY, ok=202, errors=(400, 404, 409),
    ),
)  # fmt: skip
