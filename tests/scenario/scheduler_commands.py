"""Test helpers that run the scheduler commands against a test cloud and fetch scheduling decisions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from kilonova.clients.rest import FixedToken, RestClient
from kilonova.cmd.main import main
from kilonova.cmd.support import api_clients
from tests.support.cloud import RunningCloud
from tests.support.compute_client import BASE
from tests.support.waiting import wait_until

SERVICE = "/scheduler"
Command = Callable[..., tuple[int, str]]


@pytest.fixture
def command(here: RunningCloud, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Command:
    """The command line, as the administrator of the cloud: exit code, and what was printed."""

    def client(name: str, path: str) -> Callable[[object], RestClient]:
        return lambda _arguments: RestClient(name, BASE + path, here.transport, FixedToken(here.admin.token))

    def run(*words: str) -> tuple[int, str]:
        capsys.readouterr()
        return main(words), "".join(capsys.readouterr())

    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr(api_clients, "create_scheduler_client", client("scheduler", SERVICE))
    monkeypatch.setattr(api_clients, "create_compute_client", client("compute", "/compute/v2.1"))
    return run


def wait_for_decision(here: RunningCloud, reference: str, query: str = "") -> dict[str, Any]:
    """Wait until the scheduling decision for a reference is stored, and return it."""
    path = f"/decisions/{reference}{query}"
    wait_until(lambda: here.admin.status("GET", path, service=SERVICE) == 200)
    return here.admin.get(path, service=SERVICE)["decision"]
