"""Server actions that read the console log and, until microversion 2.5, open remote consoles."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from kilonova.api.compute.request_types import ServerOp, ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.servers import console_log, remote_consoles
from kilonova.http.fields import Enum, Field, Int, Obj, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import TEXT, whole

_BODY = Obj(Field("length", Int(-1, null=True)))


def get_output(req: ServerRequest) -> dict[str, Any]:
    """Show the last lines of a server's console log."""
    return {"output": console_log.get_output(req.api, req.ctx, req.target, req.body.get("length"))}


def open_vnc(req: ServerRequest) -> dict[str, Any]:
    """Open the VNC console of a server."""
    return _open_console(req, "vnc")


def open_spice(req: ServerRequest) -> dict[str, Any]:
    """Open the SPICE console of a server."""
    return _open_console(req, "spice")


def open_serial(req: ServerRequest) -> dict[str, Any]:
    """Open the serial console of a server."""
    return _open_console(req, "serial")


def _open_console(req: ServerRequest, protocol: str) -> dict[str, Any]:
    console_type = req.body["type"]
    url = remote_consoles.open_console(req.api, req.ctx, req.target, protocol, console_type)
    return {"console": {"type": console_type, "url": url}}


def _build_console_op(action: str, handler: Callable[[ServerRequest], dict[str, Any]], *types: str) -> ServerOp:
    return Op(
        "POST",
        "/servers/{id}/action",
        handler,
        action=action,
        policy="os_compute_api:os-remote-consoles",
        policy_first=True,
        target=find_server,
        body=Obj(Field("type", Enum(*types), required=True)),
        errors=(400, 404, 409, 501),
        until="2.5",
        response=wrap("console", whole(type=TEXT, url=TEXT)),
    )


OPS: Final = (
    _build_console_op("os-getVNCConsole", open_vnc, "novnc", "xvpvnc"),
    _build_console_op("os-getSPICEConsole", open_spice, "spice-html5"),
    _build_console_op("os-getSerialConsole", open_serial, "serial"),
    Op(
        "POST",
        "/servers/{id}/action",
        get_output,
        action="os-getConsoleOutput",
        policy="os_compute_api:os-console-output",
        target=find_server,
        body=_BODY,
        errors=(404, 409, 501),
        response=wrap("output", TEXT),
    ),
)
