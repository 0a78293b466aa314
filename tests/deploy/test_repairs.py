"""An operator lists and applies findings in a deployment of separate processes, whose conductors can serve metrics."""

from __future__ import annotations

import json

import pytest

from kilonova.clients.rest import FixedToken, RestClient
from kilonova.cmd.main import main
from kilonova.cmd.support import api_clients
from kilonova.core import ids
from tests.deploy.extra_processes import extra
from tests.ports import free_port
from tests.support.compute_client import BASE
from tests.support.monitoring import fetch
from tests.support.resources import PLACEMENT
from tests.support.waiting import wait_until

__all__ = ["extra"]
pytestmark = [pytest.mark.full, pytest.mark.parametrize("users", ["postgresql"], indirect=True)]


def test_an_operator_releases_the_allocations_of_an_unknown_consumer(users, monkeypatch, capsys):
    admin, consumer = users.admin, ids.new_uuid()
    client = RestClient("scheduler", f"{BASE}/scheduler", users.made.transport(), FixedToken(admin.token))
    monkeypatch.setattr(api_clients, "create_scheduler_client", lambda _arguments: client)
    provider = admin.get("/resource_providers", service=PLACEMENT)["resource_providers"][0]["uuid"]
    body = {"allocations": [{"resource_provider": {"uuid": provider}, "resources": {"VCPU": 1}}]}
    assert admin.status("PUT", f"/allocations/{consumer}", body, service=PLACEMENT) == 204
    assert main(["reconcile", "--pending", "--format", "json"]) == 0
    (found,) = (row for row in json.loads(capsys.readouterr().out) if consumer in row["finding"])
    assert main(["reconcile", found["reconciler"], "--apply", found["id"]]) == 0
    assert admin.get(f"/allocations/{consumer}", service=PLACEMENT)["allocations"] == {}


def test_a_conductor_serves_the_metrics_of_its_reconcilers(extra):
    port = free_port()
    extra.start("conductor", "--instance", "9", config=f"[prometheus]\nconductor_port = {port - 8}\n").says("ready: ")
    assert wait_until(
        lambda: 'kilonova_reconciler_pending_findings{reconciler="guests"}' in fetch(port, "/metrics")[1], 120
    )
