"""Server actions that resize or cold-migrate a server, and confirm or revert the move."""

from __future__ import annotations

from typing import Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.hosts import HostNotFound
from kilonova.compute.servers import resize as resizing
from kilonova.http.fields import FLAVOR_REF, FQDN, Any_, AnyOf, Enum, Field, Null, Obj, Type
from kilonova.http.operation import Op
from kilonova.http.versions import Since

_SERVERS: Final = "os_compute_api:servers:"
_MIGRATE: Final = "os_compute_api:os-migrate-server:migrate"
_CROSS_CELL: Final = resizing.CROSS_CELL_RULE


def resize(req: ServerRequest) -> None:
    """Resize a server to another flavor. The server then waits in status VERIFY_RESIZE."""
    flavor, disk_config = req.body["flavorRef"], req.body.get("OS-DCF:diskConfig")
    resizing.resize(req.api, req.ctx, req.target, flavor, disk_config, cross_cell=req.allowed(_CROSS_CELL, req.target))


def migrate(req: ServerRequest) -> None:
    """Cold-migrate a server to another host. The server then waits in status VERIFY_RESIZE."""
    host = (req.body or {}).get("host") if req.flag("host") else None
    if host is not None:
        req.authorize(_MIGRATE + ":host", req.target)
    resizing.migrate(req.api, req.ctx, req.target, host, cross_cell=req.allowed(_CROSS_CELL, req.target))


def confirm(req: ServerRequest) -> None:
    """Confirm a pending resize or cold migration."""
    resizing.confirm(req.api, req.ctx, req.target)


def revert(req: ServerRequest) -> None:
    """Revert a pending resize or cold migration, restoring the server's previous flavor and host."""
    resizing.revert(req.api, req.ctx, req.target)


_FLAVOR: Final = Obj(Field("flavorRef", FLAVOR_REF, required=True), Field("OS-DCF:diskConfig", Enum("AUTO", "MANUAL")))
_HOST: Final = Since[Type | None](Any_, ("2.56", AnyOf(Null, Obj(Field("host", AnyOf(Null, FQDN))))))

OPS: Final = (
    Op(
        "POST", "/servers/{id}/action", resize, action="resize", policy=_SERVERS + "resize", also=(_CROSS_CELL,),
        target=find_server, body=_FLAVOR, ok=202, errors=(400, 401, 403, 404, 409),
    ),
    Op(
        "POST", "/servers/{id}/action", migrate, action="migrate", policy=_MIGRATE,
        also=(_MIGRATE + ":host", _CROSS_CELL), target=find_server, body=_HOST, ok=202, errors=(400, 403, 404, 409),
        faults={HostNotFound: 400}, flags={"host": "2.56"},
    ),
    Op(
        "POST", "/servers/{id}/action", confirm, action="confirmResize", policy=_SERVERS + "confirm_resize",
        target=find_server, body=Any_, ok=204, errors=(400, 404, 409),
    ),
    Op(
        "POST", "/servers/{id}/action", revert, action="revertResize", policy=_SERVERS + "revert_resize",
        target=find_server, body=Any_, ok=202, errors=(400, 404, 409),
    ),
)  # fmt: skip
