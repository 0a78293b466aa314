"""/os-volumes_boot, until 2.102: a legacy alias of /servers, once the endpoint for booting from volumes."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from kilonova.api.compute import server_actions, servers
from kilonova.http.operation import AnyOp
from kilonova.http.operation_discovery import collect_operations

ACTIONS: Final = (
    "confirmResize", "createImage", "os-start", "os-stop", "reboot", "rebuild", "resize", "revertResize",
    "trigger_crash_dump",
)  # fmt: skip
"""The server actions that are also available under /os-volumes_boot."""


def build_aliases(ops: Iterable[AnyOp]) -> tuple[AnyOp, ...]:
    """Return copies of the given /servers operations under the path /os-volumes_boot."""
    return tuple(replace(op, path=op.path.replace("/servers", "/os-volumes_boot", 1), until="2.102") for op in ops)


OPS: Final = build_aliases((*servers.OPS, *(op for op in collect_operations(server_actions) if op.action in ACTIONS)))
