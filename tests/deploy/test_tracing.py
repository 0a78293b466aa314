"""One trace follows a request through separate processes, the broker and the restart of a conductor."""

import base64

import pytest

from kilonova.core import ids
from tests.deploy.deployment import HOSTS, add_one_of_each, deployment
from tests.deploy.users_and_invariants import DeploymentUsers
from tests.support.compute_client import PASSWORD
from tests.support.otlp_receiver import receive_traces
from tests.support.resources import boot, image, network, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.full

PRIVATE = "private-text"
USER_DATA = base64.b64encode(PRIVATE.encode()).decode()


def test_a_trace_survives_the_broker_and_a_killed_conductor(tmp_path, monkeypatch):
    options = "[tracing]\nenabled = true\n[simulated]\nspawn_delay = 6\n"
    trace = ids.new_hex()
    with receive_traces() as received:
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", received.url)
        monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "100")
        with deployment("postgresql", tmp_path, more=options, services=add_one_of_each) as made:
            users, conductor = DeploymentUsers(made), made.first("conductor")
            users.settle_in(HOSTS)
            demo = users.demo
            body = {"name": PRIVATE, "flavorRef": "42", "imageRef": image(demo), "networks": [{"uuid": network(demo)}]}
            body |= {"adminPass": PRIVATE, "user_data": USER_DATA, "metadata": {PRIVATE: PRIVATE}}
            header = f"00-{trace}-{'1' * 16}-01"
            server = demo.ok("POST", "/servers", {"server": body}, traceparent=header)["server"]["id"]
            wait_until(lambda: any(one.service == "kilonova-conductor" for one in received.find(trace, "agent/")), 60)
            conductor.kill()
            conductor.start()
            wait_for_status(demo, server, "ACTIVE", 120)
            restarted = conductor.pid
    spans = received.find(trace)
    names = ("api", "conductor", "scheduler", "agent", "placement", "embedded")
    assert {span.service for span in spans} == {f"kilonova-{name}" for name in names}
    (root,) = received.find(trace, "POST /servers")
    assert (root.parent, root.attributes["http.response.status_code"]) == ("1" * 16, 202)
    (command,) = received.find(trace, "command ")
    assert (command.service, command.attributes["kilonova.server.id"]) == ("kilonova-agent", server)
    resumed = [span for span in spans if span.pid == restarted and "kilonova.workflow.id" in span.attributes]
    assert resumed
    for span in (command, *resumed):
        assert received.list_ancestors(span)[-1] == root
    (search,) = received.find(trace, "GET /allocation_candidates")
    path = [span.service for span in received.list_ancestors(search)]
    assert list(dict.fromkeys(path)) == ["kilonova-scheduler", "kilonova-conductor", "kilonova-api"]
    for secret in (PRIVATE, USER_DATA, demo.token, PASSWORD, "service-secret"):
        assert not any(secret.encode() in body for body in received.bodies)


def test_no_process_imports_opentelemetry_while_tracing_is_off(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPROFILEIMPORTTIME", "1")  # lists each import on standard error
    with deployment("postgresql", tmp_path, services=add_one_of_each) as made:
        users = DeploymentUsers(made)
        users.settle_in(HOSTS)
        boot(users.demo)
    for process in made.processes.values():
        assert "kilonova.core.tracing\n" in process.output
        assert "opentelemetry" not in process.output
