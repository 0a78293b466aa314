"""/servers/{id}/remote-consoles: opens a console of a server."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.server_metadata import find_server
from kilonova.compute.servers import remote_consoles
from kilonova.http.fields import Enum, Field, Obj, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import TEXT, whole

_PROTOCOL = Enum("vnc", "spice", "serial", "rdp", ("mks", "2.8"))
_TYPE = Enum(
    "novnc", "xvpvnc", "spice-html5", "serial", "rdp-html5", ("webmks", "2.8"), ("spice-direct", "2.99")
)  # fmt: skip
CREATE = wrap("remote_console", Obj(Field("protocol", _PROTOCOL, required=True), Field("type", _TYPE, required=True)))


def create(req: ServerRequest) -> dict[str, Any]:
    """Open a remote console of a server. The URL in the response is valid for a few minutes."""
    body = req.body["remote_console"]
    url = remote_consoles.open_console(req.api, req.ctx, req.target, body["protocol"], body["type"])
    return {"remote_console": {**body, "url": url}}


OPS: Final = (
    Op(
        "POST",
        "/servers/{server_id}/remote-consoles",
        create,
        policy="os_compute_api:os-remote-consoles",
        target=find_server,
        body=CREATE,
        errors=(400, 404, 409, 501),
        since="2.6",
        response=wrap("remote_console", whole(protocol=TEXT, type=TEXT, url=TEXT)),
    ),
)
