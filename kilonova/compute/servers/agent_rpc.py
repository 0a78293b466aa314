"""Synchronous RPC calls to the agent of a server's host."""

from __future__ import annotations

from typing import TypeVar

import msgspec

from kilonova.bus import agent_features
from kilonova.bus.rpc_method import Call
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.core.concurrency import host_waits
from kilonova.core.context import Context
from kilonova.core.errors import Conflict
from kilonova.core.server import Server

Req = TypeVar("Req", bound=msgspec.Struct)
Rep = TypeVar("Rep", bound="msgspec.Struct | None")


class HostUnreachable(Conflict):
    """The agent of the server's host is unreachable. The message does not reveal the host's name."""

    code, message = "host_silent", "The host of instance {server} does not answer."


def call_agent(api: ApiContext, ctx: Context, server: Server, call: Call[Req, Rep], request: Req) -> Rep:
    """Call the agent of a server's host and return its response.

    Raises HostUnreachable, AgentTooOld, TooManyWaiting, the errors of `Bus.call`, and driver errors.
    """
    agent = api.agent_of(server.host or "")
    if agent is not None and not agent.up:  # the cache may not know yet that the host is back
        agent = hosts.get_agent_uncached(api, server.host or "")
    if agent is None or not agent.up:
        raise HostUnreachable(server=server.uuid)
    agent_features.check_request(agent.release, call, request)
    with host_waits.waiting_for(server.host):
        return api.bus.call(call, request, to=agent.agent, ctx=ctx)


def is_agent_down(api: ApiContext, host: str) -> bool:
    """Return whether the agent of a host has stopped sending heartbeats."""
    agent = api.agent_of(host)
    if agent is not None and not agent.alive:  # the cache may not know yet that the host is back
        agent = hosts.get_agent_uncached(api, host)
    return agent is None or not agent.alive
