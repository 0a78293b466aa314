"""Fault injection through the lab API and `kilonova fault`."""

from __future__ import annotations

import json
from argparse import Namespace
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from kilonova.all_in_one.up_process import all_in_one
from kilonova.clients.rest import FixedToken, RestClient
from kilonova.cmd.support import api_clients, lab_api
from kilonova.core import clock
from kilonova.core.errors import Forbidden
from kilonova.http.transport import WsgiTransport
from kilonova.lab.faults import active_faults
from tests.scenario.lab_helpers import LAB, add_fault, clear_faults, command
from tests.support.cloud import RunningCloud, cloud_fixture, settings, start_cloud
from tests.support.resources import IMAGE, NETWORK, PLACEMENT, VOLUME, act, boot, create, delete, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=5)
HOST = "OS-EXT-SRV-ATTR:host"


running = cloud_fixture(listen=True)


@pytest.fixture
def cloud(running: RunningCloud) -> Iterator[RunningCloud]:
    yield running
    clear_faults(running)
    delete(running.demo, *(server["id"] for server in running.demo.get("/servers")["servers"]))


def hits(cloud: RunningCloud) -> list[int]:
    return [fault["hits"] for fault in cloud.admin.get("/faults", service=LAB)["faults"]]


def shown(cloud: RunningCloud, server: str) -> Any:
    return cloud.admin.get(f"/servers/{server}", Prefer="wait=0")["server"]


def down_hosts(cloud: RunningCloud) -> list[str]:
    return [row["host"] for row in cloud.admin.get("/os-services")["services"] if row["state"] == "down"]


def test_the_lab_api_is_for_administrators(cloud: RunningCloud) -> None:
    assert "administrators" in cloud.demo.refused(403, "GET", "/faults", service=LAB)
    nobody = replace(cloud.demo, token="")
    assert nobody.status("GET", "/faults", service=LAB) == 401
    assert "/faults" in nobody.get("/openapi.json", service=LAB)["paths"]


@pytest.mark.parametrize(
    ("prefix", "operation", "key"),
    [
        ("/compute/v2.1", "GET /flavors", "overLimit"),
        (NETWORK, "GET /ports", "NeutronError"),
        (VOLUME + "/{project}", "get /volumes", "overLimit"),
        (IMAGE, "GET /v2/images", "title"),
        ("/identity/v3", "GET /projects", "error"),
        (PLACEMENT, "GET /resource_providers", "errors"),
    ],
)
def test_an_operation_fails_n_times_in_the_format_of_its_service(
    cloud: RunningCloud, prefix: str, operation: str, key: str
) -> None:
    add_fault(cloud, "api-error", operation=operation, status=429, times=2, retry_after=7)
    path, prefix = "/" + operation.rpartition("/")[2], prefix.format(project=cloud.admin.project)
    assert cloud.admin.status("GET", path, service=prefix, X_Kilonova_Page="1") == 200
    answers = [cloud.admin.request("GET", path, service=prefix, Accept="application/json") for _ in range(3)]
    assert [answer.status for answer in answers] == [429, 429, 200]
    assert key in answers[0].body
    assert answers[0].headers["retry-after"] == "7"
    assert hits(cloud) == []


def test_a_fault_of_one_action_spares_the_others(cloud: RunningCloud) -> None:
    server = boot(cloud.demo)["id"]
    add_fault(cloud, "api-error", operation="POST /servers/{server}/action pause", status=409)
    cloud.demo.refused(409, "POST", f"/servers/{server}/action", {"pause": None})
    act(cloud.demo, server, "os-stop")


def test_the_calls_of_services_fail_only_on_request(cloud: RunningCloud) -> None:
    add_fault(cloud, "api-error", operation="POST /ports", status=409)
    boot(cloud.demo)
    add_fault(cloud, "api-error", operation="POST /ports", status=409, callers="services")
    wait_for_status(cloud.demo, create(cloud.demo), "ERROR")


@pytest.mark.integration
def test_late_answers_keep_nobody_else_waiting_and_end_with_their_fault(cloud: RunningCloud) -> None:
    fault = add_fault(cloud, "api-delay", operation="GET /flavors", seconds=600)
    with ThreadPoolExecutor(8) as pool:
        late = [pool.submit(cloud.demo.status, "GET", "/flavors") for _ in range(8)]
        wait_until(lambda: hits(cloud) == [8])
        boot(cloud.demo)
        assert not any(answer.done() for answer in late)
        cloud.admin.ok("DELETE", f"/faults/{fault}", service=LAB)
        assert [answer.result() for answer in late] == [200] * 8


def test_a_failed_spawn_is_tried_on_another_host_unless_the_driver_aborts(cloud: RunningCloud) -> None:
    add_fault(cloud, "driver-error", times=1)
    boot(cloud.demo)
    assert hits(cloud) == []
    add_fault(cloud, "driver-error", times=1, outcome="aborted")
    assert "injected through the lab API" in str(wait_for_status(cloud.admin, create(cloud.demo), "ERROR")["fault"])


def test_a_driver_fails_only_on_its_host(cloud: RunningCloud) -> None:
    add_fault(cloud, "driver-error", host="sim-0001")
    assert {wait_for_status(cloud.admin, create(cloud.demo), "ACTIVE")[HOST] for _ in range(3)} == {"sim-0002"}


def test_delays_add_up_and_the_timeline_names_a_slow_image(cloud: RunningCloud) -> None:
    add_fault(cloud, "slow-build", seconds=0.2, times=1)
    add_fault(cloud, "driver-delay", seconds=0.2, call="spawn")
    add_fault(cloud, "slow-image", seconds=0.2, image="cirros-0.6.3-x86_64-disk")
    began = clock.monotonic()
    server = boot(cloud.demo)["id"]
    assert clock.monotonic() - began >= 0.6
    assert hits(cloud) == [1, 1]
    assert "image download" in str(cloud.admin.get(f"/servers/{server}/story", service="/scheduler"))


def test_a_server_stays_in_its_state_until_released(cloud: RunningCloud) -> None:
    add_fault(cloud, "server-hold", server="held", call="spawn")
    held, deleted = create(cloud.demo, name="held"), create(cloud.demo, name="held")
    wait_until(lambda: hits(cloud) == [2])
    boot(cloud.demo)
    delete(cloud.demo, deleted)
    assert shown(cloud, held)["status"] == "BUILD"
    clear_faults(cloud)
    wait_for_status(cloud.demo, held, "ACTIVE")


def test_a_full_host_gets_no_servers_and_its_servers_can_leave(cloud: RunningCloud) -> None:
    server = boot(cloud.demo)["id"]
    full = shown(cloud, server)[HOST]
    add_fault(cloud, "host-full", host=full)
    act(cloud.admin.at("2.25"), server, "os-migrateLive", {"host": None, "block_migration": "auto"})
    assert wait_for_status(cloud.admin, server, "ACTIVE")[HOST] != full
    add_fault(cloud, "host-full")
    assert "No valid host" in wait_for_status(cloud.demo, create(cloud.demo), "ERROR")["fault"]["message"]
    clear_faults(cloud)
    boot(cloud.demo)


def test_an_unreachable_host_is_down_and_its_servers_can_be_evacuated(cloud: RunningCloud) -> None:
    server = boot(cloud.demo)["id"]
    silent = shown(cloud, server)[HOST]
    add_fault(cloud, "host-unreachable", host=silent)
    assert down_hosts(cloud) == [silent]
    cloud.admin.at("2.29").ok("POST", f"/servers/{server}/action", {"evacuate": {}})
    assert wait_for_status(cloud.admin, server, "ACTIVE")[HOST] != silent
    assert wait_for_status(cloud.admin, create(cloud.demo), "ACTIVE")[HOST] != silent
    clear_faults(cloud)
    assert down_hosts(cloud) == []


def test_a_command_waits_until_its_unreachable_host_returns(cloud: RunningCloud) -> None:
    server = boot(cloud.demo)["id"]
    add_fault(cloud, "agent-silent", host=shown(cloud, server)[HOST])
    act(cloud.demo, server, "os-stop")
    boot(cloud.demo)
    assert shown(cloud, server)["OS-EXT-STS:task_state"] == "powering-off"
    clear_faults(cloud)
    wait_for_status(cloud.demo, server, "SHUTOFF", seconds=10)


def test_wrong_faults_are_refused_with_the_reason(cloud: RunningCloud, monkeypatch: pytest.MonkeyPatch) -> None:
    def refused(code: int, kind: str, **parameters: Any) -> str:
        return cloud.admin.refused(code, "POST", "/faults", {"fault": {"kind": kind, **parameters}}, service=LAB)

    assert "closest are: POST /servers" in refused(400, "api-error", operation="POST /server")
    assert "sim-0001 to sim-0002" in refused(400, "host-full", host="sim-9")
    assert "no image nothing" in refused(400, "slow-image", image="nothing")
    assert "nobody could remove it" in refused(400, "api-error", service="identity", callers="services")
    assert "'host' is a required" in refused(400, "agent-silent")
    assert "status" in refused(400, "slow-build", status=500)
    assert "seconds" in refused(400, "slow-build", seconds=-1)
    assert "no fault x" in cloud.admin.refused(404, "DELETE", "/faults/x", service=LAB)
    monkeypatch.setattr(active_faults, "MAX_FAULTS", 0)
    assert "Remove some" in refused(409, "slow-build")


def test_the_command_works_while_identity_fails(cloud: RunningCloud, capsys: pytest.CaptureFixture[str]) -> None:
    assert command(cloud, "fault", "add", "api-error", "--service", "identity", "--status", 503) == 0
    printed = capsys.readouterr().out
    number = printed.split()[1].rstrip(":")
    assert f"`kilonova fault remove {number} --state-dir {cloud.directory}`" in printed
    assert command(cloud, "fault", "list") == 0
    assert "The identity API answers every operation of clients with 503." in capsys.readouterr().out
    assert [command(cloud, "fault", "remove", number) for _ in range(2)] == [0, 1]
    assert command(cloud, "fault", "clear") == 0


@pytest.mark.integration
def test_a_restart_waits_for_no_fault_and_ends_all(tmp_path: Path) -> None:
    slow_driver = "[simulated]\nspawn_delay = 0.01\n"  # its commands run in pools, as those of real hypervisors do
    with ThreadPoolExecutor(1) as pool, start_cloud(tmp_path, config=slow_driver, listen=True) as cloud:
        add_fault(cloud, "server-hold", server="held")
        add_fault(cloud, "api-delay", operation="GET /flavors", seconds=600)
        held, late = create(cloud.demo, name="held"), pool.submit(cloud.demo.status, "GET", "/flavors")
        wait_until(lambda: hits(cloud) == [1, 1])
        add_fault(cloud, "agent-silent", host=({"sim-0001", "sim-0002"} - {shown(cloud, held)[HOST]}).pop())
        add_fault(cloud, "host-full")
    assert late.result() == 200
    with start_cloud(tmp_path, config=slow_driver, listen=True) as cloud:
        assert down_hosts(cloud) == []
        wait_for_status(cloud.demo, held, "ACTIVE")
        boot(cloud.demo)


def test_commands_explain_a_distributed_cloud_without_lab_and_a_rule_that_denies_administrators(monkeypatch) -> None:
    def respond(status, body):
        transport = mock.Mock(**{"send.return_value": (status, {}, json.dumps(body).encode())})
        return RestClient("lab", "http://127.0.0.1/lab", transport, FixedToken(""))

    monkeypatch.setattr(api_clients, "create_sibling_client", lambda *_: respond(300, {"choices": []}))
    with pytest.raises(lab_api.LabNotFound):
        lab_api.call(Namespace(), "GET", "/faults")
    denied = {"forbidden": {"message": "Policy doesn't allow compute:servers:resize:cross_cell to be performed."}}
    with pytest.raises(Forbidden, match="resize:cross_cell"):
        api_clients.call(respond(403, denied), "POST", "/hosts/h/batch")


def test_a_cloud_that_other_machines_reach_has_no_lab_api(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cloud = all_in_one(replace(settings(tmp_path), host="192.0.2.1"))
    client = RestClient("lab", cloud.base_url + LAB, WsgiTransport(cloud.app), FixedToken(""))
    monkeypatch.setattr(api_clients, "create_sibling_client", lambda *_: client)  # no socket can listen at that address
    try:
        with pytest.raises(lab_api.LabNotFound):
            lab_api.call(Namespace(), "GET", "/faults")
    finally:
        cloud.stop()
