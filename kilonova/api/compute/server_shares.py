"""/servers/{id}/shares: shares of the shared file system service that are attached to a server, since 2.97."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from kilonova.api.compute.request_types import ServerOp, ServerRequest
from kilonova.api.compute.server_metadata import find_server
from kilonova.compute.servers.storage import shares
from kilonova.http.fields import UUID, Arr, Field, Obj, Query, Str, wrap
from kilonova.http.operation import Op
from kilonova.http.views import ABSENT, Out, View, attr

_RULE = "os_compute_api:os-server-shares:"

_TAG = Str(1, 255, pattern="^[A-Za-z0-9-]*$")
CREATE = wrap("share", Obj(Field("share_id", UUID, required=True), Field("tag", _TAG)))


def _admin_only_getter(name: str) -> Callable[[Any, ServerRequest], Any]:
    return lambda share, req: getattr(share, name) if req.ctx.is_admin else ABSENT


SHARE = View(
    "share",
    Out("share_id", attr("share_id")),
    Out("status", attr("status")),
    Out("tag", attr("tag")),
    Out("uuid", _admin_only_getter("uuid"), at={"show": "2.97"}, optional=True),
    Out("export_location", _admin_only_getter("export_location"), at={"show": "2.97"}, optional=True),
)


def index(req: ServerRequest) -> dict[str, Any]:
    """List the shares attached to a server."""
    return {"shares": SHARE.render_list(shares.list_shares(req.api, req.target), req)}


def create(req: ServerRequest) -> dict[str, Any]:
    """Attach a share to a stopped server."""
    body = req.body["share"]
    attached = shares.attach(req.api, req.ctx, req.target, body["share_id"], body.get("tag"))
    return {"share": SHARE.render(attached, req, "show")}


def show(req: ServerRequest) -> dict[str, Any]:
    """Show a share that is attached to a server."""
    return {"share": SHARE.render(shares.get_share(req.api, req.target, req.path["id"]), req, "show")}


def delete(req: ServerRequest) -> None:
    """Detach a share from a stopped server."""
    shares.detach(req.api, req.ctx, req.target, req.path["id"])


def _build_op(method: str, item: bool, handler: Callable[[ServerRequest], Any], rule: str, **options: Any) -> ServerOp:
    path = "/servers/{server_id}/shares" + ("/{id}" if item else "")
    return Op(method, path, handler, policy=_RULE + rule, target=find_server, since="2.97", **options)


_RESPONSE = wrap("share", SHARE.type())
_LIST_RESPONSE = wrap("shares", Arr(SHARE.type("detail")))
_NO_QUERY = Query(strict=True)
_READ_ERRORS, _WRITE_ERRORS = (400, 403, 404), (400, 403, 404, 409)
OPS: Final = (
    _build_op("GET", False, index, "index", query=_NO_QUERY, errors=_READ_ERRORS, response=_LIST_RESPONSE),
    _build_op("POST", False, create, "create", body=CREATE, ok=201, errors=_WRITE_ERRORS, response=_RESPONSE),
    _build_op("GET", True, show, "show", query=_NO_QUERY, errors=_READ_ERRORS, response=_RESPONSE),
    _build_op("DELETE", True, delete, "delete", errors=_WRITE_ERRORS),
)
