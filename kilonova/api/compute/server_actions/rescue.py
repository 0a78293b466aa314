"""Server actions that put a server into rescue mode and take it out again."""

from __future__ import annotations

from kilonova.api.compute.request_types import ServerOp, ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.rescue import rescue as start_rescue
from kilonova.http.fields import UUID, Any_, AnyOf, Field, Null, Obj, Str
from kilonova.http.operation import Op
from kilonova.http.response_types import TEXT


def rescue(req: ServerRequest) -> dict[str, str]:
    """Boot a server from a rescue image. The response contains the password of the rescue system."""
    body = req.body or {}
    image, password = body.get("rescue_image_ref"), body.get("adminPass")
    allowed = req.flag("volume_backed")
    rescue_password = start_rescue(req.api, req.ctx, req.target, image, password, volume_backed_allowed=allowed)
    return (
        {"adminPass": rescue_password}
        if rescue_password is not None and req.api.settings.enable_instance_password
        else {}
    )


def unrescue(req: ServerRequest) -> None:
    """End rescue mode and boot the server from its own disks again."""
    start_action(req.api, req.ctx, req.target, "unrescue")


_BODY = AnyOf(Null, Obj(Field("adminPass", Str()), Field("rescue_image_ref", UUID)))

_PASSWORD = Obj(Field("adminPass", TEXT))

OPS: tuple[ServerOp, ...] = (
    Op(
        "POST",
        "/servers/{id}/action",
        rescue,
        action="rescue",
        policy="os_compute_api:os-rescue",
        target=find_server,
        body=_BODY,
        errors=(400, 404, 409, 501),
        flags={"volume_backed": "2.87"},
        response=_PASSWORD,
    ),
    Op(
        "POST",
        "/servers/{id}/action",
        unrescue,
        action="unrescue",
        policy="os_compute_api:os-unrescue",
        target=find_server,
        body=Any_,
        ok=202,
        errors=(404, 409, 501),
    ),
)
