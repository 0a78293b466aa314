"""/servers/{id}/tags: the tags of a server, by which server lists can be filtered."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from kilonova.api.compute.request_types import ServerOp, ServerRequest
from kilonova.api.compute.server_metadata import find_server
from kilonova.api.compute.server_view import build_links
from kilonova.compute.servers import tags
from kilonova.core.escaping import to_url_segment
from kilonova.http.fields import TAGS, Field, Null, Obj, wrap
from kilonova.http.operation import Op, Response
from kilonova.http.response_types import TEXTS

_RULE = "os_compute_api:os-server-tags:"


def index(req: ServerRequest) -> dict[str, Any]:
    """List a server's tags."""
    return {"tags": tags.list_tags(req.api, req.target)}


def update_all(req: ServerRequest) -> dict[str, Any]:
    """Replace all tags of a server."""
    return {"tags": tags.set_tags(req.api, req.ctx, req.target, req.body["tags"])}


def delete_all(req: ServerRequest) -> None:
    """Delete all tags of a server."""
    tags.set_tags(req.api, req.ctx, req.target, [])


def show(req: ServerRequest) -> None:
    """Check whether a server has a tag."""
    if req.path["id"] not in tags.list_tags(req.api, req.target):
        raise tags.TagNotFound(server=req.target.server.uuid, tag=req.path["id"])


def update(req: ServerRequest) -> Response:
    """Add a tag to a server. Returns 201 with the tag's URL, or 204 if the server already has the tag."""
    if not tags.add_tag(req.api, req.ctx, req.target, req.path["id"]):
        return Response(status=204)
    server_url = build_links(req, "servers", req.target.server.uuid)[0]["href"]
    return Response(status=201, headers=(("Location", f"{server_url}/tags/{to_url_segment(req.path['id'])}"),))


def delete(req: ServerRequest) -> None:
    """Delete a tag of a server."""
    tags.remove_tag(req.api, req.ctx, req.target, req.path["id"])


def _build_op(method: str, item: bool, handler: Callable[[ServerRequest], Any], rule: str, **options: Any) -> ServerOp:
    path = "/servers/{server_id}/tags" + ("/{id}" if item else "")
    return Op(method, path, handler, policy=_RULE + rule, target=find_server, since="2.26", **options)


OPS: Final = (
    _build_op("GET", False, index, "index", errors=(404,), response=wrap("tags", TEXTS)),
    _build_op(
        "PUT",
        False,
        update_all,
        "update_all",
        body=Obj(Field("tags", TAGS, required=True)),
        errors=(404, 409),
        response=wrap("tags", TEXTS),
    ),
    _build_op("DELETE", False, delete_all, "delete_all", ok=204, errors=(404, 409)),
    _build_op("GET", True, show, "show", ok=204, errors=(404,)),
    _build_op("PUT", True, update, "update", body=Null, ok=201, or_ok=(204,), errors=(400, 404, 409)),
    _build_op("DELETE", True, delete, "delete", ok=204, errors=(404, 409)),
)
