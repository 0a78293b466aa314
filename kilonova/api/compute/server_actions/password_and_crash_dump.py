"""Server actions that act inside a running guest: change the admin password, trigger a crash dump."""

from __future__ import annotations

from kilonova.api.compute.request_types import ServerOp, ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.servers import change_password
from kilonova.compute.servers.action_start import start_action
from kilonova.http.fields import Field, Null, Obj, Str
from kilonova.http.operation import Op


def set_password(req: ServerRequest) -> None:
    """Change the administrator password in the server's guest."""
    change_password.change(req.api, req.ctx, req.target, req.body["adminPass"])


def trigger_crash_dump(req: ServerRequest) -> None:
    """Trigger a crash dump in the server's guest."""
    start_action(req.api, req.ctx, req.target, "trigger_crash_dump")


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
    Op(
        "POST",
        "/servers/{id}/action",
        trigger_crash_dump,
        action="trigger_crash_dump",
        policy="os_compute_api:servers:trigger_crash_dump",
        target=find_server,
        body=Null,
        since="2.17",
        ok=202,
        errors=(400, 404, 409),
    ),
)
