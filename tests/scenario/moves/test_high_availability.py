"""High availability as an administrator uses it, over HTTP and on the command line, with the lab's faults."""

import json

import pytest

from kilonova.clients.fencing import FencingFailed
from kilonova.compute.ha import recoveries
from kilonova.lab.faults import fencing
from tests.scenario import scheduler_commands, sent_notifications
from tests.scenario.lab_helpers import add_fault, clear_faults
from tests.scenario.move_helpers import boot_on, get_status_and_host
from tests.scenario.scheduler_commands import SERVICE
from tests.support.cloud import cloud_fixture
from tests.support.resources import act, create, create_aggregate, volume, wait_for_status
from tests.support.waiting import wait_until

ONE, TWO, HOST = "sim-0001", "sim-0002", "OS-EXT-SRV-ATTR:host"
CONFIG = f"""{sent_notifications.CONFIG}
[DEFAULT]
report_interval = 1
service_down_time = 3
[ha]
startup_delay = 0
retry_interval = 0.3
"""
REBUILD = {"kilonova:ha": "rebuild"}
command = scheduler_commands.command


here = cloud_fixture(scope="function", each_database=True, hosts=4, config=CONFIG)


def wait_for_recovery(here, host, status):
    def find():
        recoveries = here.admin.get("/ha", service=SERVICE)["ha"]["recoveries"]
        return next((each for each in recoveries if (each["host"], each["status"]) == (host, status)), None)

    return wait_until(find, explain=lambda: str(here.admin.get("/ha", service=SERVICE)))


@pytest.mark.also_with_threads
@pytest.mark.slow
def test_a_failed_host_is_fenced_and_each_server_is_recovered_or_named(here, command):
    root = {"boot_index": 0, "source_type": "volume", "destination_type": "volume"}
    image = here.admin.get("/images", service="/image/v2")["images"][0]["id"]
    on_volume = boot_on(
        here, ONE, imageRef="", block_device_mapping_v2=[root | {"uuid": volume(here.admin, imageRef=image)}]
    )
    local, unprotected = boot_on(here, ONE), boot_on(here, ONE, metadata={"kilonova:ha": "off"})
    stopped, paused = boot_on(here, ONE, metadata=REBUILD), boot_on(here, ONE, metadata=REBUILD)
    urgent = boot_on(here, ONE, metadata=REBUILD | {"kilonova:ha_priority": "90"})
    act(here.admin, stopped, "os-stop")
    act(here.admin, paused, "pause")
    wait_for_status(here.admin, stopped, "SHUTOFF")
    wait_for_status(here.admin, paused, "PAUSED")
    create_aggregate(here.admin, "rack", ONE)
    assert "Hosts in mode recover: 1." in command("ha", "enable", "--aggregate", "rack")[1]
    assert "/hosts/a/ü/recovery-plan is not a path" in command("ha", "plan", "a/ü")[1]
    code, text = command("ha", "plan", ONE, "--format=json")
    planned = {row["server"]: row["reason"] for row in json.loads(text)}
    assert (code, next(iter(planned))) == (1, urgent)

    add_fault(here, "host-unreachable", host=ONE)
    recovery = wait_for_recovery(here, ONE, "incomplete")
    assert [event["status"] for event in recovery["events"]] == ["suspected", "fencing", "evacuating", "incomplete"]
    left = {row["server"]: row["reason"] for row in recovery["servers"] if row["status"] == "stays"}
    assert left == {server: reason for server, reason in planned.items() if reason}
    assert ("disks are local" in left[local], "not protected" in left[unprotected], len(left)) == (True, True, 2)
    moved = [get_status_and_host(here, server) for server in (urgent, on_volume, stopped, paused)]
    assert [status for status, host in moved if host != ONE] == ["ACTIVE", "ACTIVE", "SHUTOFF", "SHUTOFF"]
    assert here.admin.get("/os-migrations")["migrations"][-1]["instance_uuid"] == urgent
    assert command("ha", "status")[0] == 1
    assert f"problem: Recoveries need an operator: {ONE}." in command("status", "--findings-timeout=0")[1]

    here.admin.ok("POST", f"/servers/{local}/metadata", {"metadata": REBUILD})
    code, text = command("ha", "retry", ONE)
    assert (code, "Servers evacuated: 5. Not recovered: 0 protected, 1 unprotected." in text) == (0, True)
    assert get_status_and_host(here, local)[0] == "ACTIVE"
    wait_until(lambda: any(row["event_type"] == "host_recovery.incomplete" for row in sent_notifications.sent(here)))
    sent = [
        row for row in sent_notifications.sent(here) if row["event_type"].startswith(("host_recovery.", "ha_mode."))
    ]
    assert [(row["event_type"], row["priority"]) for row in sent[:5]] == [
        ("ha_mode.update", "INFO"),
        *((f"host_recovery.{status}", "INFO") for status in ("suspected", "fencing", "evacuating")),
        ("host_recovery.incomplete", "ERROR"),
    ]
    metrics = here.transport.send("GET", "http://127.0.0.1:8774/metrics", {}, None)[2].decode()
    assert 'kilonova_ha_fence_attempts_total{result="off"} 1.0' in metrics


@pytest.mark.full
def test_nothing_is_evacuated_until_an_operator_confirms_that_an_unfenced_host_is_off(here, command):
    server = boot_on(here, ONE, metadata=REBUILD)
    command("ha", "enable", ONE)
    assert "has no recovery" in command("ha", "confirm-off", ONE)[1]
    add_fault(here, "host-unreachable", host=ONE, fencing="fails")
    assert "kilonova ha confirm-off" in wait_for_recovery(here, ONE, "unfenced")["reason"]
    assert (get_status_and_host(here, server), here.admin.get("/os-migrations")["migrations"]) == (("ACTIVE", ONE), [])
    late = {"recovery": {"order": "confirm-off", "uuid": "an earlier one"}}
    assert here.admin.status("PUT", f"/hosts/{ONE}/recovery", late, service=SERVICE) == 409
    assert command("ha", "confirm-off", ONE)[0] == 0
    assert "controlled by `kilonova ha`" in command("host", "pause", ONE)[1]
    events = wait_for_recovery(here, ONE, "done")["events"]
    assert [event["status"] for event in events if event["user_id"]] == ["evacuating"]
    assert len(events) == 5, "repeated attempts add no events"
    assert get_status_and_host(here, server)[1] != ONE
    assert "known to be off already" in command("ha", "confirm-off", ONE)[1]


@pytest.mark.full
def test_a_host_is_not_fenced_if_it_responds_is_only_reported_or_during_a_pause(here, command):
    servers = {host: boot_on(here, host, metadata=REBUILD) for host in (ONE, TWO)}
    command("ha", "enable", ONE)
    add_fault(here, "agent-silent", host=ONE)
    wait_for_recovery(here, ONE, "responding")
    for order in (("pause",), ("resume",), ("cancel", ONE), ("retry", ONE)):
        command("ha", *order)
        assert "responded to the last check" in command("ha", "confirm-off", ONE)[1]
    clear_faults(here)
    wait_for_recovery(here, ONE, "returned")
    assert "has sent a heartbeat since" in command("ha", "confirm-off", ONE)[1]

    command("ha", "enable", TWO, "--report-only")
    add_fault(here, "host-unreachable", host=TWO)
    assert "would be fenced" in wait_for_recovery(here, TWO, "reported")["reason"]
    assert "All fencing is paused." in command("ha", "pause")[1]
    command("ha", "enable", TWO)
    assert "paused" in wait_for_recovery(here, TWO, "held")["reason"]
    assert {host: get_status_and_host(here, server) for host, server in servers.items()} == {
        ONE: ("ACTIVE", ONE),
        TWO: ("ACTIVE", TWO),
    }
    assert command("ha", "cancel", TWO)[0] == 0
    command("ha", "resume")
    assert "Servers evacuated: 1." in command("ha", "retry", TWO)[1]


def test_wrong_modes_and_policies_are_refused(here, command):
    assert command("ha", "enable", "nowhere") == (1, "kilonova: Compute host nowhere could not be found.\n")
    assert "Aggregate none could not be found" in command("ha", "enable", "--aggregate", "none")[1]
    assert "--wait needs a host" in command("ha", "status", "--wait")[1]
    assert "has no recovery" in command("ha", "retry", ONE)[1]
    deleted = {"mode": {"scope": "host", "name": ONE, "mode": "default", "shared_storage": True}}
    assert here.admin.status("PUT", "/ha/modes", deleted, service=SERVICE) == 400
    server = boot_on(here, ONE, metadata={"kilonova:handler": "any"})
    for wrong in (
        {"kilonova:ha": "yes"},
        {"kilonova:ha_priority": "101"},
        {"kilonova:HA": "off"},
        {"kilonova:ha-priority": "1"},
    ):
        assert next(iter(wrong)) in here.admin.refused(400, "POST", f"/servers/{server}/metadata", {"metadata": wrong})
        here.admin.refused(400, "POST", "/flavors/42/os-extra_specs", {"extra_specs": wrong})
        with pytest.raises(AssertionError, match="400"):
            create(here.admin, metadata=wrong)


@pytest.mark.full
def test_a_recovery_needs_an_operator_also_while_a_failed_device_is_tried_again(here, command, monkeypatch):
    statuses, path = [], f"/hosts/{ONE}/recovery"

    def power_off(_device):
        statuses.append(here.admin.get(path, service=SERVICE)["recovery"]["status"])
        if len(statuses) < 3:
            raise FencingFailed(reason="No response.")
        here.admin.ok("PUT", path, {"recovery": {"order": "cancel"}}, service=SERVICE)  # too late

    monkeypatch.setattr(fencing._PowerSwitch, "power_off", power_off)
    server = boot_on(here, ONE, metadata=REBUILD)
    command("ha", "enable", ONE)
    add_fault(here, "host-unreachable", host=ONE)
    wait_for_recovery(here, ONE, "done")
    assert (statuses, get_status_and_host(here, server)[1] != ONE) == (["fencing", "unfenced", "unfenced"], True)


@pytest.mark.full
def test_a_response_to_the_check_counts_also_if_the_recovery_is_cancelled_meanwhile(here, command, monkeypatch):
    def check(_fencing, host, _address):
        here.admin.ok("PUT", f"/hosts/{host}/recovery", {"recovery": {"order": "cancel"}}, service=SERVICE)
        return "libvirt responds."

    monkeypatch.setattr(fencing.LabFencing, "check", check)
    server = boot_on(here, ONE, metadata=REBUILD)
    command("ha", "enable", ONE)
    add_fault(here, "agent-silent", host=ONE)
    wait_for_recovery(here, ONE, "cancelled")
    wait_until(lambda: recoveries.get_latest(here.cloud.app.main.current.api, ONE).recovery.responds)
    assert "responded to the last check" in command("ha", "confirm-off", ONE)[1]
    assert wait_for_recovery(here, ONE, "cancelled")["events"][-1]["user_id"]
    assert get_status_and_host(here, server) == ("ACTIVE", ONE)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "reason"),
    [(None, "Working hosts do not respond to the check either"), ("No route.", "for comparison. No route.")],
)
def test_no_host_is_fenced_while_the_check_fails_for_working_hosts_too(here, command, monkeypatch, error, reason):
    def check(_fencing, host, _address):
        if error and host != ONE:
            raise FencingFailed(reason=error)

    server = boot_on(here, ONE, metadata=REBUILD)
    command("ha", "enable", ONE)
    with monkeypatch.context() as patch:
        patch.setattr(fencing.LabFencing, "check", check)
        add_fault(here, "host-unreachable", host=ONE)
        assert reason in wait_for_recovery(here, ONE, "held")["reason"]
        assert get_status_and_host(here, server) == ("ACTIVE", ONE)
    wait_until(lambda: get_status_and_host(here, server)[1] != ONE)
