"""Calling the agent of a server's host while that agent is down."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from kilonova.bus.calls import GetConsoleOutput, console_output
from kilonova.compute.servers import agent_rpc
from kilonova.core.context import Context
from tests.unit.db.sample_rows import server


@pytest.mark.parametrize("agent", [None, SimpleNamespace(up=False)], ids=["unknown", "down"])
def test_the_user_is_told_at_once_and_not_which_host_it_is(agent: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kilonova.compute.hosts.get_agent_uncached", lambda api, host: api.agent_of(host))
    api: Any = SimpleNamespace(agent_of=lambda _host: agent)
    found = server("s", host="secret")
    with pytest.raises(agent_rpc.HostUnreachable) as refused:
        agent_rpc.call_agent(
            api, Context(overwrite=False), found, console_output, GetConsoleOutput("secret", found.uuid)
        )
    assert refused.value.text == f"The host of instance {found.uuid} does not answer."
