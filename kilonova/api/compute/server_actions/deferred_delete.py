"""Server actions for soft deletion: restore a soft-deleted server, or force its deletion."""

from __future__ import annotations

from typing import Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.servers import delete
from kilonova.compute.servers import restore as restoring
from kilonova.http.fields import Any_
from kilonova.http.operation import Op

_POLICY: Final = "os_compute_api:os-deferred-delete:"


def restore(req: ServerRequest) -> None:
    """Restore a soft-deleted server."""
    restoring.restore(req.api, req.ctx, req.target)


def force_delete(req: ServerRequest) -> None:
    """Delete a server immediately, so that it cannot be restored."""
    delete.delete(req.api, req.ctx, req.target, forced=True)


OPS: Final = (
    Op(
        "POST", "/servers/{id}/action", restore, action="restore", policy=_POLICY + "restore", target=find_server,
        body=Any_, ok=202, errors=(403, 404, 409),
    ),
    Op(
        "POST", "/servers/{id}/action", force_delete, action="forceDelete", policy=_POLICY + "force",
        target=find_server,
        body=Any_, ok=202, errors=(404, 409),
    ),
)  # fmt: skip
