"""/servers/{id}/os-server-password: the admin password that a server's guest has set, usually encrypted."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.server_metadata import find_server
from kilonova.compute.servers import instance_metadata
from kilonova.http.fields import Query, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import TEXT

_RULE = "os_compute_api:os-server-password:"
_PATH = "/servers/{server_id}/os-server-password"


def index(req: ServerRequest) -> dict[str, Any]:
    """Show the password that a server's guest has set. It is empty if there is none."""
    return {"password": instance_metadata.get_password(req.target.server)}


def clear(req: ServerRequest) -> None:
    """Delete the stored password of a server. The password inside the guest does not change."""
    instance_metadata.clear_password(req.api, req.target)


OPS: Final = (
    Op(
        "GET",
        _PATH,
        index,
        policy=_RULE + "show",
        target=find_server,
        query=Query(strict="2.102"),
        errors=(404,),
        response=wrap("password", TEXT),
    ),
    Op("DELETE", _PATH, clear, policy=_RULE + "clear", target=find_server, ok=204, errors=(404,)),
)
