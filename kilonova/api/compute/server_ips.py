"""/servers/{id}/ips: a server's addresses by network. Unlike /servers/{id}, it shows them during the build."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ServerRequest
from kilonova.api.compute.server_metadata import find_server
from kilonova.api.compute.server_view import LEAN_ADDRESSES, format_addresses
from kilonova.core.errors import NotFound
from kilonova.http.fields import Query, wrap
from kilonova.http.operation import Op

_RULE = "os_compute_api:ips:"
_NO_QUERY = Query(strict="2.102")


class ServerNetworkNotFound(NotFound):
    """The server has no address on a network of that name."""

    code, message = "not_on_network", "Instance is not a member of specified network"


def index(req: ServerRequest) -> dict[str, Any]:
    """List a server's addresses by network."""
    return {"addresses": format_addresses(req.target.server, lean=True)}


def show(req: ServerRequest) -> dict[str, Any]:
    """List a server's addresses on one network."""
    addresses = format_addresses(req.target.server, lean=True)
    if req.path["id"] not in addresses:
        raise ServerNetworkNotFound
    return {req.path["id"]: addresses[req.path["id"]]}


OPS: Final = (
    Op(
        "GET",
        "/servers/{server_id}/ips",
        index,
        policy=_RULE + "index",
        target=find_server,
        query=_NO_QUERY,
        errors=(404,),
        response=wrap("addresses", LEAN_ADDRESSES),
    ),
    Op(
        "GET",
        "/servers/{server_id}/ips/{id}",
        show,
        policy=_RULE + "show",
        target=find_server,
        query=_NO_QUERY,
        errors=(404,),
        response=LEAN_ADDRESSES,
    ),
)
