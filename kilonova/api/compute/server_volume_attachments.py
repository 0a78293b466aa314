"""/servers/{id}/os-volume_attachments: the volumes that are attached to a server."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.server_metadata import find_server
from kilonova.compute.servers.storage import volume_attachments, volume_swap
from kilonova.compute.servers.storage.volume_attachments import VolumeAttachmentNotFound
from kilonova.core.server import BlockDevice
from kilonova.http.fields import BOOL, DEVICE, NONNEG, TAG, UUID, Arr, Field, Obj, Param, Query, wrap
from kilonova.http.operation import Op, Response
from kilonova.http.response_types import FLAG, TEXT_OR_NONE
from kilonova.http.versions import Since
from kilonova.http.views import ABSENT, Out, View

_RULE = "os_compute_api:os-volumes-attachments:"
_PATH = "/servers/{server_id}/os-volume_attachments"

CREATE = wrap(
    "volumeAttachment",
    Obj(
        Field("volumeId", UUID, required=True),
        Field("device", DEVICE),
        Field("tag", TAG, since="2.49"),
        Field("delete_on_termination", BOOL, since="2.79"),
    ),
)
UPDATE = wrap(
    "volumeAttachment",
    Obj(
        Field("volumeId", UUID, required=True),
        Field("device", DEVICE, since="2.85"),
        Field("tag", TAG, since="2.85"),
        Field("delete_on_termination", BOOL, since="2.85"),
        Field("serverId", UUID, since="2.85"),
        Field("id", UUID, since="2.85"),
    ),
)
LIST = Query((Param("limit", NONNEG), Param("offset", NONNEG)), strict="2.75")


def _get_device_name(device: BlockDevice, req: ServerRequest) -> Any:
    if req.op.method == "POST":
        return device.device_name
    return device.device_name or ABSENT


ATTACHMENT = View(
    "volume_attachment",
    Out("id", lambda device, req: device.volume_id, at={"show": "-2.88", "create": "-2.100"}),
    Out("volumeId", lambda device, req: device.volume_id),
    Out("serverId", lambda device, req: req.target.server.uuid),
    Out("device", _get_device_name),
    Out("tag", lambda device, req: device.tag, since="2.70", type=TEXT_OR_NONE),
    Out("delete_on_termination", lambda device, req: device.delete_on_termination, since="2.79", type=FLAG),
    Out("attachment_id", lambda device, req: device.attachment_id, at={"show": "2.89"}),
    Out("bdm_uuid", lambda device, req: device.uuid, at={"show": "2.89"}),
)


def index(req: ServerRequest) -> dict[str, Any]:
    """List the volumes attached to a server."""
    devices = volume_attachments.list_attachments(req.api, req.target)
    offset = req.query.get("offset", 0)
    max_limit = req.api.settings.max_limit
    limit = min(req.query.get("limit") or max_limit, max_limit)
    page = devices[offset : offset + limit]
    if req.flag("own_ids"):
        page = [device for device in page if device.attachment_id]
    return {"volumeAttachments": ATTACHMENT.render_list(page, req, "show")}


def create(req: ServerRequest) -> Response:
    """Attach a volume to a server."""
    body = req.body["volumeAttachment"]
    device = volume_attachments.attach(
        req.api,
        req.ctx,
        req.target,
        body["volumeId"],
        device=body.get("device"),
        tag=body.get("tag"),
        delete_on_termination=body.get("delete_on_termination", False),
        multiattach=req.flag("multiattach"),
        shelved_allowed=req.flag("shelved"),
        synchronous=not req.flag("async_attach"),
    )
    if req.flag("async_attach"):
        return Response()
    return Response({"volumeAttachment": ATTACHMENT.render(device, req, "create")})


def show(req: ServerRequest) -> dict[str, Any]:
    """Show a volume attachment."""
    device = volume_attachments.get_attachment(req.api, req.target, req.path["id"])
    if req.flag("own_ids") and not device.attachment_id:
        raise VolumeAttachmentNotFound(volume=req.path["id"])
    return {"volumeAttachment": ATTACHMENT.render(device, req, "show")}


def update(req: ServerRequest) -> None:
    """Update an attachment's `delete_on_termination`, or swap its volume for another during a volume migration."""
    body, volume = req.body["volumeAttachment"], req.path["id"]
    new = body["volumeId"] if body["volumeId"] != volume or not req.flag("updatable") else None
    req.authorize(_RULE + ("update" if new is None else "swap"), req.target)
    if len(body) > 1 or new is None:
        volume_attachments.update_attachment(req.api, req.target, volume, body | {"volumeId": volume})
    if new is not None:
        volume_swap.swap(req.api, req.ctx, req.target, volume, new)


def delete(req: ServerRequest) -> None:
    """Detach a volume from a server."""
    volume_attachments.detach(req.api, req.ctx, req.target, req.path["id"], shelved_allowed=req.flag("shelved"))


_FLAGS = {"async_attach": "2.101", "multiattach": "2.60", "shelved": "2.20", "own_ids": "2.89"}

OPS: Final = (
    Op(
        "GET", _PATH, index, policy=_RULE + "index", target=find_server, query=LIST, errors=(404,), flags=_FLAGS,
        response=wrap("volumeAttachments", Arr(ATTACHMENT.type())),
    ),
    Op(
        "POST", _PATH, create, policy=_RULE + "create", target=find_server, body=CREATE,
        ok=Since(200, ("2.101", 202)), errors=(400, 403, 404, 409), flags=_FLAGS,
        response=Since(wrap("volumeAttachment", ATTACHMENT.type("create")), ("2.101", None)),
    ),
    Op(
        "GET", _PATH + "/{id}", show, policy=_RULE + "show", target=find_server, errors=(404,), flags=_FLAGS,
        response=wrap("volumeAttachment", ATTACHMENT.type()),
    ),
    Op(
        "PUT", _PATH + "/{id}", update, also=(_RULE + "update", _RULE + "swap"), target=find_server, body=UPDATE,
        ok=202, errors=(400, 404, 409), flags={"updatable": "2.85"},
    ),
    Op(
        "DELETE", _PATH + "/{id}", delete, policy=_RULE + "delete", target=find_server, ok=202,
        errors=(400, 403, 404, 409), flags=_FLAGS,
    ),
)  # fmt: skip
