"""Refuses the actions on a server whose guest its host could not adopt from Nova."""

from __future__ import annotations

from typing import Final

from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context
from kilonova.core.errors import Conflict
from kilonova.core.server import Server
from kilonova.db.queries import takeover

_WITHOUT_GUEST: Final = ("lock", "unlock", "os-resetState", "metadata", "tags")
_WITHOUT_HOST: Final = ("delete", "evacuate")
_FOR_USERS: Final = "An administrator can see the reason, and remove it."  # a reason may name paths of the host


class ServerSetAside(Conflict):
    """The server's guest is left as Nova has made it."""

    code = "server_set_aside"
    message = "Instance {server} cannot be operated, because its host could not adopt it from Nova. {reason}"


def check(api: ApiContext, action: str, server: Server, ctx: Context) -> None:
    """Raise ServerSetAside if an action needs a guest that is set aside.

    A host that an operator has forced down may never come back, so its servers can be deleted and evacuated.
    """
    if not server.is_set_aside or action in _WITHOUT_GUEST:
        return
    host = str(server.host)
    if action in _WITHOUT_HOST and ((agent := hosts.get_agent_uncached(api, host)) is None or agent.forced_down):
        return
    reason = ctx.is_admin and takeover.find_set_aside(hosts.get_cell(api, host).database, host, server.uuid)
    raise ServerSetAside(server=server.uuid, reason=reason or _FOR_USERS)
