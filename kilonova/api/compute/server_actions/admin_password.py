"""The server action `changePassword`."""

from __future__ import annotations

from kilonova.api.compute.request_types import ServerOp, ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.servers import change_password
from kilonova.core.concurrency import host_waits
from kilonova.http.fields import Field, Obj, Str
from kilonova.http.operation import Op


def set_password(req: ServerRequest) -> None:
    """Change the administrator password in the server's guest."""
    with host_waits.waiting_for(req.target.server.host):
        change_password.change(req.api, req.ctx, req.target, req.body["adminPass"])


OPS: tuple[ServerOp, ...] = (
    Op(
        "POST",
        "/servers/{id}/action",
        set_password,
        action="changePassword",
        policy="os_compute_api:os-admin-password",
        target=find_server,
        body=Obj(Field("adminPass", Str(), required=True)),
        ok=202,
        errors=(404, 409, 501),
    ),
)
