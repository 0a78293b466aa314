"""Server diagnostics, fetched from the agent of the server's host."""

from __future__ import annotations

from kilonova.bus.calls import GetDiagnostics, guest_diagnostics
from kilonova.bus.diagnostics import Diagnostics
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions, agent_rpc
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.core import states
from kilonova.core.context import Context


def get_diagnostics(api: ApiContext, ctx: Context, found: FoundServer) -> Diagnostics:
    """Fetch the diagnostics of a server's guest from its host's agent.

    Raises WrongState if the guest is not running, and the errors of `actions.check` and `host_agent.call_agent`.
    """
    server, _ = require_cell(found)
    row = actions.ROWS["diagnostics"]
    actions.check(api, row, server, ctx)
    if server.power_state != states.RUNNING:
        power_state = states.POWER_NAMES[server.power_state]
        raise actions.WrongState(action=row.action, server=server.uuid, what="power_state", value=power_state)
    request = GetDiagnostics(server.host or "", server.uuid)
    return agent_rpc.call_agent(api, ctx, server, guest_diagnostics, request)
