"""A host whose hypervisor hangs, as an administrator sees and handles it."""

import json
from unittest.mock import patch

import pytest

from tests.scenario import scheduler_commands
from tests.scenario.lab_helpers import add_fault, clear_faults
from tests.scenario.move_helpers import get_status_and_host
from tests.scenario.scheduler_commands import SERVICE, wait_for_decision
from tests.support.cloud import cloud_fixture
from tests.support.resources import act, boot, create, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=10)
ONE, TWO, HOST = "sim-0001", "sim-0002", "OS-EXT-SRV-ATTR:host"
CONFIG = """
[DEFAULT]
report_interval = 1
service_down_time = 3
[ha]
startup_delay = 0
retry_interval = 0.3
[prometheus]
refresh_interval = 1
"""
FAULT = "The hypervisor does not answer."
command = scheduler_commands.command


here = cloud_fixture(scope="function", each_database=True, hosts=2, config=CONFIG)


@pytest.fixture
def server(here):
    return boot(here.admin.at("2.74"), host=ONE, metadata={"kilonova:ha": "rebuild"})["id"]


def service(here):
    return here.admin.at("2.74").get(f"/os-services?binary=nova-compute&host={ONE}")["services"][0]


def wait_for_service(here, *wanted):
    wait_until(lambda: tuple(service(here)[key] for key in ("state", "status", "disabled_reason")) == wanted)


def hang(here, **parameters):
    add_fault(here, "hypervisor-hung", host=ONE, **parameters)
    wait_for_service(here, "up", "disabled", f"AUTO: {FAULT}")


def list_recoveries(here):
    return here.admin.get("/ha", service=SERVICE)["ha"]["recoveries"]


@pytest.mark.also_with_threads
def test_a_hung_host_is_up_gets_no_servers_says_why_and_recovers(here, server, command):
    def read_metrics():
        return here.transport.send("GET", "http://127.0.0.1:8774/metrics", {}, None)[2].decode()

    command("ha", "enable", ONE)
    hang(here)
    act(here.admin, server, "os-stop")
    refused = create(here.admin.at("2.74"), host=ONE)
    wait_for_status(here.admin, refused, "ERROR")
    wait_for_decision(here, refused)
    assert "disabled" in command("explain", refused)[1]
    code, text = command("status", "--findings-timeout=0")
    assert (code, f"problem: No new servers go to {ONE}: {FAULT}" in text) == (4, True)
    wait_until(lambda: 'kilonova_host_faults{cell="cell1",fault="unreachable"} 1.0' in read_metrics())
    assert (get_status_and_host(here, server), list_recoveries(here)) == (("ACTIVE", ONE), [])
    clear_faults(here)
    wait_for_status(here.admin, server, "SHUTOFF")
    wait_for_service(here, "up", "enabled", None)
    boot(here.admin.at("2.74"), host=ONE)


def test_a_hung_host_is_no_destination_of_a_move_or_a_recovery(here, command):
    server = boot(here.admin.at("2.74"), host=TWO, metadata={"kilonova:ha": "rebuild"})["id"]
    assert command("ha", "plan", TWO)[0] == 0
    hang(here)
    assert command("ha", "plan", TWO)[0] == 1
    request = {"os-migrateLive": {"host": None, "block_migration": "auto"}}
    assert here.admin.at("2.33").status("POST", f"/servers/{server}/action", request) == 400
    assert get_status_and_host(here, server) == ("ACTIVE", TWO)


def test_a_host_that_is_drained_during_a_hang_stays_disabled(here, command):
    hang(here)
    assert command("host", "drain", ONE)[0] == 0
    assert f"No new servers go to {ONE}" in command("status", "--findings-timeout=0")[1]
    clear_faults(here)
    wait_until(lambda: command("status", "--findings-timeout=0")[0] == 0)
    wait_for_service(here, "up", "disabled", "drained")


def test_a_host_that_is_enabled_during_a_hang_gets_servers_only_after_it(here):
    admin, path = here.admin.at("2.74"), f"/os-services/{service(here)['id']}"
    hang(here)
    admin.ok("PUT", path, {"status": "disabled", "disabled_reason": "repair"})
    shown = admin.ok("PUT", path, {"status": "enabled"})["service"]
    assert (shown["status"], shown["disabled_reason"]) == ("disabled", f"AUTO: {FAULT}")
    wait_for_status(admin, create(admin, host=ONE), "ERROR")
    clear_faults(here)
    wait_for_service(here, "up", "enabled", None)


def test_an_operator_fences_only_a_hung_host_whatever_its_mode(here, server, command):
    assert "reports no fault. Drain" in command("ha", "fence", ONE)[1]
    with patch("kilonova.compute.ha.recoveries._REPORTS_ALL_FAULTS", "99"):
        assert "cannot report hung storage" in command("ha", "fence", ONE)[1]
    hang(here)
    command("ha", "pause")
    assert "has paused all fencing" in command("ha", "fence", ONE)[1]
    command("ha", "resume")
    assert here.admin.status("POST", f"/hosts/{ONE}/recovery", service=SERVICE) == 202
    wait_until(lambda: list_recoveries(here)[0]["status"] == "done", explain=lambda: list_recoveries(here))
    events = list_recoveries(here)[0]["events"]
    assert [(event["status"], bool(event["user_id"])) for event in events] == [
        ("suspected", True), ("fencing", False), ("evacuating", False), ("done", False),
    ]  # fmt: skip
    assert (get_status_and_host(here, server), service(here)["forced_down"]) == (("ACTIVE", TWO), True)
    assert "no heartbeat since its last recovery" in command("ha", "fence", ONE)[1]


def test_a_hung_host_that_cannot_be_fenced_keeps_its_servers_until_it_is_off(here, server, command):
    hang(here, fencing="fails")
    code, text = command("ha", "fence", ONE, "--format=json")
    assert (code, '"status": "unfenced"' in text) == (1, True)
    assert "has a recovery that is unfenced" in command("ha", "fence", ONE)[1]
    assert "still sends heartbeats" in command("ha", "confirm-off", ONE)[1]
    assert get_status_and_host(here, server) == ("ACTIVE", ONE)
    add_fault(here, "agent-silent", host=ONE)
    assert command("ha", "confirm-off", ONE)[0] == 0
    assert get_status_and_host(here, server) == ("ACTIVE", TWO)


def test_the_retry_of_a_cancelled_order_names_a_remedy_that_works(here, command):
    hang(here, fencing="fails")
    command("ha", "fence", ONE)
    command("ha", "cancel", ONE)
    clear_faults(here)
    wait_for_service(here, "up", "enabled", None)  # so the host has sent a heartbeat
    hang(here)
    assert "`kilonova ha fence`" in command("ha", "retry", ONE)[1]
    assert command("ha", "fence", ONE)[0] == 0


def test_an_order_to_fence_ends_with_the_fault(here, server, command):
    hang(here, fencing="fails")
    command("ha", "fence", ONE)
    clear_faults(here)
    wait_until(lambda: list_recoveries(here)[0]["status"] == "returned")
    assert (get_status_and_host(here, server), service(here)["forced_down"]) == (("ACTIVE", ONE), False)


def test_an_evacuation_from_a_hung_host_waits_until_the_old_guest_is_off(here, server, command):
    def list_waits():
        status = json.loads(command("status", "--findings-timeout=0", "--format=json")[1])
        return [(row["name"], row["step"]) for row in status["workflows"]]

    hang(here)
    here.admin.at("2.74").ok("PUT", f"/os-services/{service(here)['id']}", {"forced_down": True})
    here.admin.at("2.74").ok("POST", f"/servers/{server}/action", {"evacuate": {}})
    wait_until(lambda: list_waits() == [("evacuate", "fence")], explain=list_waits)
    assert get_status_and_host(here, server) == ("REBUILD", ONE)
    clear_faults(here)
    wait_until(lambda: get_status_and_host(here, server) == ("ACTIVE", TWO))
