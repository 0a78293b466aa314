"""Actions on a server's power and state: start, stop, reboot, pause, suspend, lock, reset."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from kilonova.api.compute.request_types import ServerOp, ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.servers import lock_and_reset
from kilonova.compute.servers.action_start import start_action
from kilonova.core import states
from kilonova.http.fields import Any_, AnyOf, Enum, Field, Null, Obj, Str
from kilonova.http.operation import Op
from kilonova.http.versions import Since

_SERVERS = "os_compute_api:servers:"


def _build_handler(name: str) -> Callable[[ServerRequest], None]:
    def handler(req: ServerRequest) -> None:
        start_action(req.api, req.ctx, req.target, name)

    return handler


def stop(req: ServerRequest) -> None:
    """Stop a server. One that is off after a crash of its guest then counts as stopped by its user."""
    has_crashed = (req.target.server.vm_state, req.target.server.power_state) == (states.STOPPED, states.CRASHED)
    start_action(req.api, req.ctx, req.target, "stop-crashed" if has_crashed else "os-stop")


def reboot(req: ServerRequest) -> None:
    """Reboot a server: SOFT asks its operating system to restart, HARD power-cycles it."""
    start_action(req.api, req.ctx, req.target, "reboot-" + req.body["type"].lower())


def lock(req: ServerRequest) -> None:
    """Lock a server against changes by its project's members."""
    body = req.body if req.flag("reason") else None
    lock_and_reset.lock(req.api, req.ctx, req.target, (body or {}).get("locked_reason"))


def unlock(req: ServerRequest) -> None:
    """Unlock a server."""
    may_override = req.allowed("os_compute_api:os-lock-server:unlock:unlock_override", req.target)
    lock_and_reset.unlock(req.api, req.ctx, req.target, may_override=may_override)


def reset(req: ServerRequest) -> None:
    """Set a server's state to active or error, without touching its guest."""
    lock_and_reset.reset(req.api, req.ctx, req.target, req.body["state"])


def _build_power_op(action: str, policy: str, errors: tuple[int, ...] = (404, 409)) -> ServerOp:
    return Op(
        "POST",
        "/servers/{id}/action",
        _build_handler(action),
        action=action,
        policy=policy,
        target=find_server,
        body=Any_,
        ok=202,
        errors=errors,
    )


_REBOOT = Obj(Field("type", Enum("HARD", "Hard", "hard", "SOFT", "Soft", "soft"), required=True))
_REASON = AnyOf(Null, Obj(Field("locked_reason", Str(1, 255))))

OPS: Final = (
    _build_power_op("os-start", _SERVERS + "start"),
    Op(
        "POST", "/servers/{id}/action", stop, action="os-stop", policy=_SERVERS + "stop", target=find_server,
        body=Any_, ok=202, errors=(404, 409),
    ),
    Op(
        "POST", "/servers/{id}/action", reboot, action="reboot", policy=_SERVERS + "reboot", target=find_server,
        body=_REBOOT, ok=202, errors=(404, 409),
    ),
    _build_power_op("pause", "os_compute_api:os-pause-server:pause", (404, 409, 501)),
    _build_power_op("unpause", "os_compute_api:os-pause-server:unpause", (404, 409, 501)),
    _build_power_op("suspend", "os_compute_api:os-suspend-server:suspend", (400, 403, 404, 409)),
    _build_power_op("resume", "os_compute_api:os-suspend-server:resume", (404, 409)),
    Op(
        "POST", "/servers/{id}/action", lock, action="lock", policy="os_compute_api:os-lock-server:lock",
        target=find_server, body=Since(Any_, ("2.73", _REASON)), ok=202, errors=(404,), flags={"reason": "2.73"},
    ),
    Op(
        "POST", "/servers/{id}/action", unlock, action="unlock", policy="os_compute_api:os-lock-server:unlock",
        also=("os_compute_api:os-lock-server:unlock:unlock_override",), target=find_server, body=Any_, ok=202,
        errors=(404,),
    ),
    Op(
        "POST", "/servers/{id}/action", reset, action="os-resetState",
        policy="os_compute_api:os-admin-actions:reset_state", target=find_server, ok=202, errors=(404,),
        body=Obj(Field("state", Enum("active", "error"), required=True)),
    ),
)  # fmt: skip
