"""`kilonova ha` and `kilonova status`, with prepared responses of the API."""

from unittest.mock import Mock

import pytest

from kilonova.cmd.main import main
from kilonova.cmd.support import api_clients, cloud_problems
from kilonova.core import clock
from kilonova.core.errors import NotFound


@pytest.fixture
def call(monkeypatch):
    monkeypatch.setattr(api_clients, "_create_client", create := Mock())
    monkeypatch.setattr(clock, "sleep", Mock())
    return create().call


def test_a_plan_that_fails_has_its_own_exit_code(call):
    call.side_effect = NotFound
    assert main(["ha", "plan", "h"]) == 2


def test_status_waits_for_a_recovery_to_begin(call):
    done = {"host": "h", "status": "done", "needs_operator": False}
    overviews = [{"ha": {"hosts": {"h": {"mode": "recover"}}, "recoveries": found}} for found in ([], [], [done])]
    call.side_effect = [*overviews, {"recovery": done}]
    assert main(["ha", "status", "h", "--wait", "-f", "json"]) == 0


def test_an_error_that_workflows_retry_is_a_problem(monkeypatch, tmp_path):
    monkeypatch.setattr(cloud_problems, "AdminSession", session := Mock())
    session().get.return_value = {
        "services": [],
        "servers": [],
        "faults": [],
        "status": {"workflows": [{"error": "Down."}]},
    }
    assert cloud_problems.to_rows(cloud_problems.find(tmp_path)) == [("retrying", "Down.")]
