"""/servers/{id}/metadata: key-value pairs that users attach to a server."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest, ServerOp, ServerRequest
from kilonova.compute.servers import lookup
from kilonova.compute.servers import metadata as server_metadata
from kilonova.compute.servers.lookup import FoundServer
from kilonova.core.errors import Invalid
from kilonova.http.fields import METADATA, METADATA_KEY, Field, Map, Obj, Query, Str, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import LABELS

_RULE = "os_compute_api:server-metadata:"
ALL = Obj(Field("metadata", METADATA, required=True))
ITEM = Obj(Field("meta", Map(METADATA_KEY, Str(max=255), 1, 1), required=True))
_NO_QUERY = Query(strict="2.102")


class KeyMismatch(Invalid):
    """The key in the body is not the key in the URL."""

    code, message = "key_mismatch", "Request body and URI mismatch"


def find_server(req: ComputeRequest) -> FoundServer:
    """Return the server that `server_id` in the URL path identifies."""
    return lookup.find(req.api, req.ctx, req.path["server_id"])


def index(req: ServerRequest) -> dict[str, Any]:
    """List a server's metadata."""
    return {"metadata": req.target.server.metadata}


def create(req: ServerRequest) -> dict[str, Any]:
    """Create or update metadata items of a server, leaving the other keys unchanged."""
    return {"metadata": server_metadata.change_metadata(req.api, req.ctx, req.target, add=req.body["metadata"])}


def update_all(req: ServerRequest) -> dict[str, Any]:
    """Replace all metadata of a server."""
    metadata = server_metadata.change_metadata(req.api, req.ctx, req.target, replace=True, add=req.body["metadata"])
    return {"metadata": metadata}


def show(req: ServerRequest) -> dict[str, Any]:
    """Show one metadata item."""
    key, metadata = req.path["id"], req.target.server.metadata
    if key not in metadata:
        raise server_metadata.MetadataItemNotFound
    return {"meta": {key: metadata[key]}}


def update(req: ServerRequest) -> dict[str, Any]:
    """Set one metadata item."""
    if req.path["id"] not in req.body["meta"]:
        raise KeyMismatch
    server_metadata.change_metadata(req.api, req.ctx, req.target, add=req.body["meta"])
    return {"meta": req.body["meta"]}


def delete(req: ServerRequest) -> None:
    """Delete one metadata item."""
    server_metadata.change_metadata(req.api, req.ctx, req.target, remove=req.path["id"])


def _build_op(method: str, item: bool, handler: Callable[[ServerRequest], Any], rule: str, **options: Any) -> ServerOp:
    path = "/servers/{server_id}/metadata" + ("/{id}" if item else "")
    return Op(method, path, handler, policy=_RULE + rule, target=find_server, **options)


_METADATA, _ITEM = wrap("metadata", LABELS), wrap("meta", LABELS)

OPS: Final = (
    _build_op("GET", False, index, "index", query=_NO_QUERY, errors=(404,), response=_METADATA),
    _build_op("POST", False, create, "create", body=ALL, errors=(403, 404, 409), response=_METADATA),
    _build_op("PUT", False, update_all, "update_all", body=ALL, errors=(403, 404, 409), response=_METADATA),
    _build_op("GET", True, show, "show", query=_NO_QUERY, errors=(404,), response=_ITEM),
    _build_op("PUT", True, update, "update", body=ITEM, errors=(400, 403, 404, 409), response=_ITEM),
    _build_op("DELETE", True, delete, "delete", ok=204, errors=(404, 409)),
)
