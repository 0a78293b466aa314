"""Decides which ports belong to a server.

A port's `device_id` proves nothing: the owner of a port may write any server's id into it. The proof is `network_info`
in the server's row, which names the ports of the server.
"""

from __future__ import annotations

from typing import Any, Final

from kilonova.core.context import Context
from kilonova.core.server import Server

Port = dict[str, Any]

MADE_FOR: Final = "kilonova_server"
"""Key in the binding profile of a port that was made for a server: the server's uuid. Only services and administrators
may write binding profiles."""


def made_for(port: Port, server: str) -> bool:
    """Return whether the port has the mark that Kilonova created it for the server.

    Such a port is deleted with the server.
    """
    return bool((port.get("binding:profile") or {}).get(MADE_FOR) == server)


def attached(port: Port, server: Server) -> bool:
    """Return whether the port and the server's row refer to each other."""
    return port["device_id"] == server.uuid and any(vif["id"] == port["id"] for vif in server.network_info)


def may_identify(port: Port, server: Server) -> bool:
    """Return whether a request from the port's address identifies the server's guest.

    The owner of a port chooses its address. So the port must belong to the server's project, or to a project of which
    an administrator or a service has given the server a port (see `voucher`).
    """
    vif = next((vif for vif in server.network_info if vif["id"] == port["id"]), None)
    return vif is not None and attached(port, server) and port["project_id"] == vif.get("project", server.project_id)


def voucher(port: Port, ctx: Context) -> dict[str, str]:
    """`{"project": …}` if an administrator or a service gives a server a port of another project; else nothing."""
    trusted = ctx.is_admin or "service" in (ctx.roles or ())
    return {"project": port["project_id"]} if trusted and port["project_id"] != ctx.project_id else {}
