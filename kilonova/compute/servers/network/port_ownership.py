"""Verification that a Neutron port belongs to a server.

A port's `device_id` is not proof, because the port's owner can set it to any server's id. The authority is
`network_info` in the server's row, which lists the server's ports.
"""

from __future__ import annotations

from typing import Any, Final

from kilonova.core.context import Context
from kilonova.core.server import Server

Port = dict[str, Any]

SERVER_PROFILE_KEY: Final = "kilonova_server"
"""Key in the binding profile of a port that was made for a server: the server's uuid. Only services and administrators
may write binding profiles."""


def is_created_for(port: Port, server: str) -> bool:
    """Return whether Kilonova created the port for this server. Such a port is deleted with the server."""
    return bool((port.get("binding:profile") or {}).get(SERVER_PROFILE_KEY) == server)


def is_attached(port: Port, server: Server) -> bool:
    """Return whether the port and the server's row refer to each other."""
    return port["device_id"] == server.uuid and any(vif["id"] == port["id"] for vif in server.network_info)


def may_identify(port: Port, server: Server) -> bool:
    """Return whether a metadata request from the port's address can be trusted to come from the server.

    A port's owner chooses its address. So the port must belong to the server's project, or have been attached by an
    administrator or a service (see `get_owner_fields`).
    """
    vif = next((vif for vif in server.network_info if vif["id"] == port["id"]), None)
    return vif is not None and is_attached(port, server) and port["project_id"] == vif.get("project", server.project_id)


def get_owner_fields(port: Port, ctx: Context) -> dict[str, str]:
    """Return the fields that record a port's foreign owner in a server's stored interface.

    They are `{"project": id}` if an administrator or service attaches another project's port, and otherwise empty.
    """
    trusted = ctx.is_admin or "service" in (ctx.roles or ())
    return {"project": port["project_id"]} if trusted and port["project_id"] != ctx.project_id else {}
