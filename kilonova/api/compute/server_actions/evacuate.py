"""The `evacuate` server action: rebuild a server on another host because its own host is down."""

from __future__ import annotations

from typing import Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.servers.evacuate import evacuate as start_evacuation
from kilonova.http.fields import BOOL, FQDN, Field, Obj, Str
from kilonova.http.operation import Op
from kilonova.http.response_types import TEXT_OR_NONE
from kilonova.http.versions import Since


def evacuate(req: ServerRequest) -> dict[str, str | None] | None:
    """Rebuild a server on another host, with its addresses and volumes. Its current host must be down."""
    forced = req.body.get("force", "host" in req.body and not req.flag("scheduled"))
    password = start_evacuation(req.api, req.ctx, req.target, req.body, forced=forced, stopped=req.flag("stopped"))
    show_password = req.api.settings.enable_instance_password and not req.flag("empty_answer")
    return {"adminPass": password} if show_password else None


_BODY: Final = Obj(
    Field("host", FQDN),
    Field("adminPass", Str()),
    Field("onSharedStorage", BOOL, required=True, until="2.13"),
    Field("force", BOOL, since="2.29", until="2.67"),
)

OPS: Final = (
    Op(
        "POST", "/servers/{id}/action", evacuate, action="evacuate", policy="os_compute_api:os-evacuate",
        target=find_server, body=_BODY, errors=(400, 403, 404, 409),
        flags={"empty_answer": "2.14", "scheduled": "2.29", "stopped": "2.95"},
        response=Since(Obj(Field("adminPass", TEXT_OR_NONE)), ("2.14", None)),
    ),
)  # fmt: skip
