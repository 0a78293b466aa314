"""/os-volumes_boot, until 2.102: another address of /servers, from the time when servers with volumes had their own."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from kilonova.api.compute import server_actions, servers
from kilonova.http.op import AnyOp
from kilonova.http.registration import operations_in

ACTIONS: Final = (
    "confirmResize", "createImage", "os-start", "os-stop", "reboot", "rebuild", "resize", "revertResize",
    "trigger_crash_dump",
)  # fmt: skip
"""The actions of servers that this address has as well."""


def aliases(ops: Iterable[AnyOp]) -> tuple[AnyOp, ...]:
    """Return the same operations at this address. ops: operations of /servers."""
    return tuple(replace(op, path=op.path.replace("/servers", "/os-volumes_boot", 1), until="2.102") for op in ops)


OPS: Final = aliases((*servers.OPS, *(op for op in operations_in(server_actions) if op.action in ACTIONS)))
