"""Server actions that shelve, offload and unshelve a server."""

from __future__ import annotations

from typing import Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.hosts import HostNotFound
from kilonova.compute.servers import shelve as shelving
from kilonova.compute.servers.storage.volume_zones import VolumeInOtherZone
from kilonova.http.fields import NAME, Any_, AnyOf, Field, Null, Obj, Str, Type
from kilonova.http.operation import Op
from kilonova.http.versions import Since

_RULE: Final = "os_compute_api:os-shelve:"


def shelve(req: ServerRequest) -> None:
    """Shelve a server: power it off and save its root disk as an image, so that it can be offloaded."""
    shelving.shelve(req.api, req.ctx, req.target)


def offload(req: ServerRequest) -> None:
    """Offload a shelved server: remove it from its host."""
    shelving.offload(req.api, req.ctx, req.target)


def unshelve(req: ServerRequest) -> None:
    """Unshelve a server, optionally into a given availability zone or onto a given host."""
    destination = (req.body if req.flag("destination") else None) or {}
    if "host" in destination:
        req.authorize(_RULE + "unshelve_to_host", req.target)
    shelving.unshelve(req.api, req.ctx, req.target, destination)


_UNSHELVE: Final = Since[Type | None](
    Any_,
    ("2.77", AnyOf(Null, Obj(Field("availability_zone", NAME, required=True)))),
    ("2.91", AnyOf(Null, Obj(Field("availability_zone", Str(null=True)), Field("host", Str())))),
)

OPS: Final = (
    Op(
        "POST", "/servers/{id}/action", shelve, action="shelve", policy=_RULE + "shelve", target=find_server,
        body=Any_, ok=202, errors=(400, 403, 404, 409),
    ),
    Op(
        "POST", "/servers/{id}/action", offload, action="shelveOffload", policy=_RULE + "shelve_offload",
        target=find_server, body=Any_, ok=202, errors=(400, 404, 409),
    ),
    Op(
        "POST", "/servers/{id}/action", unshelve, action="unshelve", policy=_RULE + "unshelve",
        also=(_RULE + "unshelve_to_host",), target=find_server, body=_UNSHELVE, ok=202, errors=(400, 403, 404, 409),
        faults={HostNotFound: 400, VolumeInOtherZone: 409}, flags={"destination": "2.77"},
    ),
)  # fmt: skip
