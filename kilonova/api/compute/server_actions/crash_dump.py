"""The server action `trigger_crash_dump`."""

from __future__ import annotations

from kilonova.api.compute.request_types import ServerOp, ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.servers.action_start import start_action
from kilonova.http.fields import Null
from kilonova.http.operation import Op


def trigger_crash_dump(req: ServerRequest) -> None:
    """Trigger a crash dump in the server's guest."""
    start_action(req.api, req.ctx, req.target, "trigger_crash_dump")


OPS: tuple[ServerOp, ...] = (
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
