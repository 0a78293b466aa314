"""/os-console-auth-tokens: the connection details behind a console token, for console proxies."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute.servers import remote_consoles
from kilonova.core.errors import Invalid
from kilonova.http.fields import Query, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import NUMBER, NUMBER_OR_NONE, TEXT_OR_NONE
from kilonova.http.versions import Since
from kilonova.http.views import ABSENT, Out, View, attr


class ConsoleTypeInvalid(Invalid):
    """Before microversion 2.31 only RDP console tokens can be shown, and RDP consoles no longer exist."""

    code, message = "only_for_rdp", "The requested console type details are not accessible"


def _get_tls_port(token: Any, req: ComputeRequest) -> Any:
    return token.tls_port if token.console_type == "spice-direct" else ABSENT


CONSOLE = View(
    "console",
    Out("instance_uuid", attr("instance_uuid")),
    Out("host", attr("host")),
    Out("port", attr("port"), type=NUMBER),
    Out("tls_port", _get_tls_port, since="2.99", type=NUMBER_OR_NONE, optional=True),
    Out("internal_access_path", attr("internal_access_path"), type=TEXT_OR_NONE),
)


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show the connection details (host and port) for a console token."""
    if not req.flag("every_type"):
        raise ConsoleTypeInvalid
    return {"console": CONSOLE.render(remote_consoles.find_token(req.api, req.path["id"]), req)}


OPS: Final = (
    Op(
        "GET",
        "/os-console-auth-tokens/{id}",
        show,
        policy="os_compute_api:os-console-auth-tokens",
        query=Query(strict="2.99"),
        errors=Since((400, 401, 404), ("2.31", (400, 404))),
        flags={"every_type": "2.31"},
        response=wrap("console", CONSOLE.type()),
    ),
)
