"""The `rebuild` server action: recreate a server's root disk from an image."""

from __future__ import annotations

from typing import Final

from kilonova.api.compute.request_types import ServerOp, ServerRequest
from kilonova.api.compute.server_schemas import REBUILD
from kilonova.api.compute.server_view import SERVER
from kilonova.api.compute.servers import VIEW_RULES, find_server, format_server
from kilonova.compute.servers.guest_features import SharesAttached
from kilonova.compute.servers.rebuild import rebuild as start_rebuild
from kilonova.compute.servers.storage.volume_status import VolumeBusy
from kilonova.http.fields import Field, wrap
from kilonova.http.operation import Op, Response
from kilonova.http.response_types import TEXT

_RULE: Final = "os_compute_api:servers:rebuild"


def rebuild(req: ServerRequest) -> Response:
    """Rebuild a server's root disk from an image, and optionally change the server's attributes."""
    if req.body.get("trusted_image_certificates"):
        req.authorize(_RULE + ":trusted_certs", req.target)
    reimage = req.flag("reimage")
    updated, password = start_rebuild(req.api, req.ctx, req.target, req.body, reimage_allowed=reimage)
    document = format_server(req, updated, "rebuild")
    if password is not None and req.api.settings.enable_instance_password:
        document["adminPass"] = password
    return Response({"server": document}, headers=(("Location", document["links"][0]["href"]),))


OPS: tuple[ServerOp, ...] = (
    Op(
        "POST",
        "/servers/{id}/action",
        rebuild,
        action="rebuild",
        policy=_RULE,
        also=(*VIEW_RULES, _RULE + ":trusted_certs"),
        target=find_server,
        body=REBUILD,
        ok=202,
        errors=(400, 403, 404, 409),
        faults={SharesAttached: 400, VolumeBusy: 400},
        flags={"reimage": "2.93"},
        response=wrap("server", SERVER.type("rebuild", Field("adminPass", TEXT))),
    ),
)
