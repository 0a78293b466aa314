"""Reads the console log of a server from the agent of its host."""

from __future__ import annotations

from kilonova.bus.calls import GetConsoleOutput, console_output
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions, agent_rpc
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.core.context import Context


def get_output(api: ApiContext, ctx: Context, found: FoundServer, length: int | None) -> str:
    """Return the last `length` lines of a server's console log; all lines for None or -1.

    Control characters other than TAB and LF are removed.
    """
    server, _ = require_cell(found)
    actions.check(api, actions.ROWS["console-output"], server, ctx)
    lines = None if length is None or length < 0 else length
    request = GetConsoleOutput(server.host or "", server.uuid, lines)
    response = agent_rpc.call_agent(api, ctx, server, console_output, request)
    return "".join(char for char in response.output if char in "\t\n" or ord(char) >= 32)
