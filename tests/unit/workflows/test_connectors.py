"""Workflows request a host's volume connector from its agent."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, NoReturn

import pytest

from kilonova.bus.interface import RpcTimeout
from kilonova.core.context import Context
from kilonova.workflows.steps.disks import HostUnreachable, get_connector


def raise_unreachable(*_arguments: object, **_options: object) -> NoReturn:
    raise RpcTimeout(topic="agent", name="host_connector", seconds=60)


@pytest.mark.parametrize("up", [True, False])
def test_without_an_answer_another_host_may_be_tried(up: bool) -> None:
    api: Any = SimpleNamespace(
        agent_of=lambda _host: SimpleNamespace(up=up, agent="a"), bus=SimpleNamespace(call=raise_unreachable)
    )
    with pytest.raises(HostUnreachable) as failed:
        get_connector(api, Context(overwrite=False), "h1")
    assert failed.value.retriable
