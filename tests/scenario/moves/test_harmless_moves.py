"""Recoveries, drains and rebalancing leave no server worse off. Each of the four hosts has room for three servers."""

import json

import pytest

from kilonova.bus.calls import Guest
from kilonova.compute.ha.destinations import PRECEDENCE_S
from kilonova.compute.servers import unconfirmed_resize
from kilonova.conductor.ha.monitor import HostMonitor
from kilonova.core import states
from kilonova.lab.faults.fencing import LabFencing
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.workflows.moves import batch_steps, recovery
from tests.scenario import scheduler_commands
from tests.scenario.lab_helpers import LAB, add_fault, clear_faults
from tests.scenario.move_helpers import boot_on, get_status_and_host, service_of
from tests.scenario.scheduler_commands import SERVICE
from tests.support.cloud import cloud_fixture
from tests.support.resources import act, create_aggregate, delete
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=8)
ONE, TWO, THREE, FOUR = HOSTS = [f"sim-000{number}" for number in range(1, 5)]
DOWN_TIME = 12
CONFIG = f"""
[DEFAULT]
report_interval = 2
service_down_time = {DOWN_TIME}
ram_allocation_ratio = 1
reserved_host_memory_mb = 0
sync_power_state_interval = 20
[simulated]
memory_mb = 3072
[ha]
startup_delay = 0
retry_interval = 4
max_silent_percent = 50
"""
command = scheduler_commands.command
here = cloud_fixture(scope="function", hosts=4, config=CONFIG)


@pytest.fixture(autouse=True)
def flavor(here):
    here.admin.ok("POST", "/flavors", {"flavor": {"id": "third", "name": "third", "ram": 1024, "vcpus": 1, "disk": 1}})


def add(here, host, count=1, *, policy="rebuild", priority=50, stopped=False, group=None):
    server = {"flavorRef": "third", "networks": "none"}
    server["metadata"] = {"kilonova:ha": policy, "kilonova:ha_priority": str(priority)}
    if group:
        server |= {"name": "s", "host": host, "imageRef": here.admin.get("/images")["images"][0]["id"]}
        body = {"server": server, "os:scheduler_hints": {"group": group}}
        servers = [here.admin.at("2.74").ok("POST", "/servers", body)["server"]["id"] for _ in range(count)]
        here.settle()
        return servers
    servers = [boot_on(here, host, **server) for _ in range(count)]
    for each in servers if stopped else ():
        act(here.admin, each, "os-stop", until="SHUTOFF")
    return servers


def create_group(here):
    body = {"server_group": {"name": "g", "policies": ["affinity"]}}
    return here.admin.ok("POST", "/os-server-groups", body)["server_group"]["id"]


def disable(here, *hosts, status="disabled"):
    for host in hosts:
        here.admin.at("2.53").ok("PUT", service_of(here, host), {"status": status})


def get_recovery(here, host=ONE):
    found = here.admin.get("/ha", service=SERVICE)["ha"]["recoveries"]
    return next((each for each in found if each["host"] == host), {"status": None})


def wait_for(here, status, host=ONE):
    wait_until(lambda: get_recovery(here, host)["status"] == status, 300, explain=lambda: str(get_recovery(here, host)))
    return get_recovery(here, host)


def fail(here, command, host=ONE, *options):
    command("ha", "enable", host, *options)
    return add_fault(here, "host-unreachable", host=host)


def locate(here, servers):
    return [get_status_and_host(here, server) for server in servers]


def get_plan(command):
    return {row["server"]: row for row in json.loads(command("ha", "plan", ONE, "--format=json")[1])}


def list_destinations(here):
    return [row["dest_compute"] for row in reversed(here.admin.at("2.80").get("/os-migrations")["migrations"])]


def read_metrics(here):
    return here.transport.send("GET", "http://127.0.0.1:8774/metrics", {}, None)[2].decode()


def share_files(monkeypatch, *hosts):
    monkeypatch.setattr(SimulatedDriver, "has_shared_files", lambda _driver, host, _server: host in hosts)


def test_a_server_without_room_alerts_takes_free_room_and_starts_when_its_host_returns(here, command):
    stopped, running = add(here, ONE, stopped=True), add(here, ONE, 2)
    fillers = add(here, TWO, 2, policy="off")
    disable(here, THREE, FOUR)
    fault = fail(here, command)
    assert "Waiting for room: 2." in wait_for(here, "incomplete")["reason"]
    here.advance(60)
    assert locate(here, running + stopped) == [("ACTIVE", TWO), ("ACTIVE", ONE), ("SHUTOFF", ONE)]
    assert (command("ha", "status")[0], "kilonova_ha_waiting_servers 2.0" in read_metrics(here)) == (1, True)
    assert list_destinations(here) == [TWO]

    delete(here.admin, fillers[0])
    wait_until(lambda: locate(here, running) == [("ACTIVE", TWO)] * 2)
    wait_for(here, "incomplete")
    here.admin.ok("DELETE", f"/faults/{fault}", service=LAB, status=204)
    wait_for(here, "done")
    assert (locate(here, stopped), command("ha", "status")[0]) == ([("SHUTOFF", ONE)], 0)


def test_the_report_of_an_incomplete_recovery_follows_deletions_and_the_return_of_the_host(here, command):
    _, deleted, waiting = add(here, ONE, 3)
    add(here, TWO, 2, policy="off")
    disable(here, THREE, FOUR)
    fault = fail(here, command)
    wait_for(here, "incomplete")
    assert list_destinations(here) == [TWO]
    delete(here.admin, deleted)
    wait_until(lambda: get_recovery(here, ONE)["reason"].endswith("1 protected, 0 unprotected. Waiting for room: 1."))
    here.admin.ok("DELETE", f"/faults/{fault}", service=LAB, status=204)
    records = {one["server"]: one for one in wait_for(here, "done")["servers"]}
    assert (records[deleted]["status"], "its host returned" in records[waiting]["reason"]) == ("gone", True)


def test_the_reason_names_what_the_other_hosts_lack_even_if_the_source_has_room(here, command):
    (server,) = add(here, ONE)
    for host in (TWO, THREE, FOUR):
        add(here, host, 3, policy="off")
    here.advance(60)
    act(here.admin, server, "migrate")
    here.settle()
    assert "it needs 1,024 MB of memory, the largest of 3 hosts has 0" in command("explain", server)[1]
    assert "3 hosts: needs 1024 MB of memory, 0 are free" in " ".join(command("ha", "plan", ONE)[1].split())


def test_a_server_whose_evacuations_fail_alerts_until_it_runs_on_its_returned_host(here, command):
    (server,) = add(here, ONE)
    add_fault(here, "driver-error", call="spawn")
    fault = fail(here, command)
    wait_for(here, "incomplete")
    assert sorted(list_destinations(here)[:3]) == [TWO, THREE, FOUR], "each retry takes another host"
    here.admin.ok("DELETE", f"/faults/{fault}", service=LAB, status=204)

    def runs():
        code, shown = command("ha", "status")[0], here.admin.get(f"/servers/{server}")["server"]
        assert code == 1 or shown["OS-EXT-STS:power_state"] == 1
        return code == 0

    wait_until(runs, 300)
    actions = here.admin.get(f"/servers/{server}/os-instance-actions")["instanceActions"]
    assert (actions[0]["action"], locate(here, [server])) == ("reboot", [("ACTIVE", ONE)])


def test_a_server_whose_only_room_is_on_a_broken_host_takes_room_elsewhere_later(here, command):
    servers = add(here, ONE)
    disable(here, THREE, FOUR)
    add_fault(here, "driver-error", call="spawn", host=TWO)
    fail(here, command)
    assert f"has failed on {TWO}: " in wait_for(here, "incomplete")["servers"][0]["reason"]
    disable(here, FOUR, status="enabled")
    wait_for(here, "done")
    assert (locate(here, servers), list_destinations(here)) == ([("ACTIVE", FOUR)], [TWO] * 5 + [FOUR])


def test_a_cancelled_recovery_takes_no_more_room(here, command):
    servers, fillers = add(here, ONE, 2), add(here, TWO, 2, policy="off")
    disable(here, THREE, FOUR)
    fail(here, command)
    wait_for(here, "incomplete")
    assert command("ha", "cancel", ONE)[0] == 0
    assert not any(member["awaits_room"] for member in get_recovery(here)["servers"])
    delete(here.admin, *fillers)
    here.advance(30)
    assert locate(here, servers) == [("ACTIVE", TWO), ("ACTIVE", ONE)]


def test_a_retry_gets_the_room_before_less_important_servers(here, command):
    low, high = add(here, ONE, 2, priority=10), add(here, ONE, priority=90)
    add(here, FOUR, 2, policy="off")
    for host in (TWO, THREE):
        add_fault(here, "driver-error", call="spawn", host=host)
    fail(here, command)
    wait_for(here, "incomplete")
    assert locate(here, high + low) == [("ACTIVE", FOUR), ("ACTIVE", ONE), ("ACTIVE", ONE)]


@pytest.mark.parametrize("delay", [0, 4])
def test_room_goes_by_priority_among_hosts_that_fail_together(here, command, delay):
    low, high = add(here, ONE, 3, priority=10), add(here, TWO, 2, priority=90)
    disable(here, FOUR)
    fail(here, command, ONE)
    here.advance(delay)
    fail(here, command, TWO)
    wait_for(here, "incomplete", ONE)
    wait_for(here, "done", TWO)
    assert [host for _, host in locate(here, high + low)] == [THREE, THREE, THREE, ONE, ONE]


@pytest.mark.parametrize("is_fenced", [True, False])
def test_servers_wait_for_a_while_for_the_fencing_of_a_host_with_more_important_ones(
    here, command, monkeypatch, is_fenced
):
    low, high = add(here, ONE, priority=10), add(here, TWO, priority=90)
    for host in (THREE, FOUR):
        add(here, host, 2, policy="off")
    command("ha", "enable", THREE)  # so the plan keeps the room on this broken host
    add_fault(here, "driver-error", call="spawn", host=THREE)
    delayed, start = {TWO}, HostMonitor._start_attempt
    monkeypatch.setattr(
        HostMonitor, "_start_attempt", lambda self, one, **how: one.host in delayed or start(self, one, **how)
    )
    for host in (ONE, TWO):
        fail(here, command, host)
    wait_for(here, "evacuating", ONE)
    here.advance(PRECEDENCE_S / 2)
    if is_fenced:
        delayed.clear()
    wait_for(here, "done", TWO if is_fenced else ONE)
    assert [host for _, host in locate(here, high + low)] == ([FOUR, ONE] if is_fenced else [TWO, FOUR])


def test_an_affinity_group_goes_to_a_host_with_room_for_all_of_it_or_waits(here, command):
    members = add(here, ONE, 2, group=create_group(here))
    single = add(here, ONE, priority=10)
    fillers = {host: add(here, host, 2, policy="off") for host in (TWO, THREE, FOUR)}
    plan = get_plan(command)
    assert ["all 2 members" in plan[member]["reason"] for member in members] == [True, True]
    assert command("capacity", "--survive", "1")[0] == 3
    fail(here, command)
    wait_for(here, "incomplete")
    assert locate(here, members) == [("ACTIVE", ONE)] * 2
    free = next(host for host in fillers if host != locate(here, single)[0][1])
    delete(here.admin, fillers[free][0])
    assert [get_plan(command)[member]["destination"] for member in members] == [free, free]
    wait_for(here, "done")
    assert locate(here, members) == [("ACTIVE", free)] * 2


def test_an_affinity_group_is_not_split_by_a_host_that_refuses_one_member(here, command, monkeypatch):
    share_files(monkeypatch, ONE, TWO)
    group = create_group(here)
    members = add(here, ONE, group=group, priority=90) + add(here, ONE, group=group, policy="restart")
    add(here, TWO, policy="off")
    fail(here, command, ONE, "--shared-storage")
    wait_for(here, "done")
    assert (locate(here, members), len(list_destinations(here))) == ([("ACTIVE", TWO)] * 2, 4)


def test_an_affinity_group_is_not_split_by_a_server_that_has_failed_elsewhere(here, command):
    single, members = add(here, ONE), add(here, ONE, 2, group=create_group(here))
    add(here, TWO, 2, policy="off")
    add(here, THREE, policy="off")
    disable(here, FOUR)
    command("ha", "enable", TWO)  # so the older server tries this broken host first
    add_fault(here, "driver-error", call="spawn", host=TWO)
    fail(here, command)
    wait_for(here, "incomplete")
    assert [host for _, host in locate(here, members + single)] == [THREE, THREE, ONE]


@pytest.mark.parametrize("is_outdated", [False, True])
def test_an_affinity_group_is_not_split_by_the_recovery_of_another_host(here, command, monkeypatch, is_outdated):
    members, single = add(here, ONE, 2, group=create_group(here)), add(here, TWO)
    add(here, THREE, policy="off")
    disable(here, FOUR)
    add_fault(here, "driver-delay", host=THREE, seconds=10)
    plans, store = [], recovery._store

    def store_late(api, run, now, records, ready, connection):
        """Store nothing for the second host until the group moves, and then its first plan or its latest."""
        if now.batch.host != TWO:
            return store(api, run, now, records, ready, connection)
        plans.append((now, records, ready))
        if now.evacuations:
            monkeypatch.setattr(recovery, "_store", store)
            store(api, run, *plans[0 if is_outdated else -1], connection)
        return None

    monkeypatch.setattr(recovery, "_store", store_late)
    fail(here, command, TWO)
    wait_for(here, "evacuating", TWO)
    fail(here, command, ONE)
    wait_for(here, "done", ONE)
    wait_for(here, "incomplete", TWO)
    assert [host for _, host in locate(here, members + single)] == [THREE, THREE, TWO]


@pytest.mark.parametrize("by_aggregate", [True, False])
def test_servers_on_shared_storage_go_only_to_hosts_that_have_it(here, command, monkeypatch, by_aggregate):
    share_files(monkeypatch, ONE, TWO)
    servers = add(here, ONE, priority=90) + add(here, ONE, 2, policy="restart")
    filler = add(here, TWO, policy="off")
    create_aggregate(here.admin, "nfs", ONE, TWO)
    create_aggregate(here.admin, "other", THREE, FOUR)
    for target in (["--aggregate=nfs"] if by_aggregate else [ONE, TWO]) + ["--aggregate=other"]:
        command("ha", "enable", target, "--shared-storage")
    plan = get_plan(command)
    assert [plan[server]["destination"] for server in servers] == [TWO, TWO, None]
    assert ("same shared storage" in plan[servers[2]]["reason"], command("capacity", "--survive", "1")[0]) == (True, 3)
    add_fault(here, "host-unreachable", host=ONE)
    wait_for(here, "incomplete")
    delete(here.admin, *filler)
    wait_for(here, "done")
    assert list_destinations(here) == [TWO] * 3


def test_a_host_that_lacks_the_files_is_not_tried_again(here, command, monkeypatch):
    share_files(monkeypatch, ONE, TWO)
    servers, fillers = add(here, ONE, policy="restart"), add(here, TWO, 3, policy="off")
    fail(here, command, ONE, "--shared-storage")
    assert f"server's files: {THREE}" in wait_for(here, "incomplete")["servers"][0]["reason"].replace(FOUR + ", ", "")
    here.advance(30)
    delete(here.admin, fillers[0])
    wait_for(here, "done")
    assert (locate(here, servers), sorted(list_destinations(here))) == ([("ACTIVE", TWO)], [TWO, THREE, FOUR])


def test_a_host_that_has_responded_must_fail_all_checks_for_the_down_time(here, command, monkeypatch):
    add(here, ONE)
    silent, real = [], LabFencing.check
    monkeypatch.setattr(LabFencing, "check", lambda self, host, ip: None if host in silent else real(self, host, ip))
    command("ha", "enable", ONE)
    add_fault(here, "agent-silent", host=ONE)
    for _ in range(3):
        wait_for(here, "responding")
        silent.append(ONE)
        assert "has responded earlier" in wait_for(here, "held")["reason"]
        here.advance(DOWN_TIME - 2)
        silent.clear()
    wait_for(here, "responding")
    silent.extend(HOSTS)  # the fault is the conductor's
    here.advance(3 * DOWN_TIME)
    silent[:] = [ONE]
    here.advance(DOWN_TIME - 2)
    assert get_recovery(here)["status"] == "held"
    wait_for(here, "done")


@pytest.mark.parametrize("way", ["recovery", "drain"])
def test_protected_servers_get_protecting_hosts_first_and_the_others_are_named(here, command, way):
    servers = add(here, ONE, 2)
    add(here, TWO, 2, policy="off")
    for host in (ONE, TWO):
        command("ha", "enable", host)
    if way == "recovery":
        assert [row["loses_protection"] for row in get_plan(command).values()] == [False, True]
        fail(here, command)
        wait_for(here, "done")
    else:
        assert command("host", "drain", ONE, "--plan")[1].count("loses its protection") == 1
        assert command("host", "drain", ONE, "--parallel=1")[1].count("loses its protection") == 1
    assert [host == TWO for _, host in locate(here, servers)] == [True, False]
    text = command("ha", "status")[1]
    assert [server in text for server in servers] == [False, True]


def test_a_rebalancing_keeps_protected_servers_on_hosts_that_protect_them(here, command):
    servers = add(here, ONE, 3)
    for host in (ONE, TWO):
        command("ha", "enable", host)
    assert "would lose its protection" in command("rebalance", "--spread", "--plan")[1]
    command("rebalance", "--spread")
    assert sorted(host for _, host in locate(here, servers)) == [ONE, ONE, TWO]


def test_a_rebalancing_sends_no_more_servers_to_a_host_that_has_harmed_one(here, command):
    for host in (ONE, TWO, THREE):
        add(here, host)
    add_fault(here, "driver-error", call="land")
    code, text = command("rebalance", "--pack", "--parallel=1", "--format=json")
    first, second = json.loads(text[text.index("{") : text.rindex("}") + 1])["servers"]
    host = first["destination"]
    assert (code, first["status"], first["host"], first["vm_state"]) == (1, "moved", host, "error")
    assert f"It is in ERROR on {host}." in first["reason"]
    assert (second["status"], f"to {host} has harmed server {first['server']}" in second["reason"]) == ("stays", True)
    assert locate(here, [first["server"], second["server"]]) == [("ERROR", host), ("ACTIVE", second["source"])]
    clear_faults(here)
    assert host not in command("rebalance", "--pack", "--plan")[1]


def test_a_drain_avoids_a_host_that_has_harmed_a_server(here, command):
    servers = add(here, ONE, 3)
    add(here, THREE, 2, policy="off")
    add(here, FOUR, 2, policy="off")
    add_fault(here, "driver-error", call="land", host=TWO)
    code, text = command("host", "drain", ONE, "--parallel=1")
    assert (code, "harmed: 1" in text) == (1, True)
    assert sorted(locate(here, servers)) == [("ACTIVE", THREE), ("ACTIVE", FOUR), ("ERROR", TWO)]
    disable(here, ONE)
    for more in (["--plan"], []):
        assert f"in ERROR or off: {TWO}." in " ".join(command("host", "drain", THREE, *more)[1].split())


def test_a_drain_ends_when_moves_to_two_hosts_have_left_guests_crashed(here, command, monkeypatch):
    add(here, ONE, 3, stopped=True)
    monkeypatch.setattr(unconfirmed_resize, "ask", lambda _api, host, server: Guest(server, host, states.CRASHED))
    monkeypatch.setattr(batch_steps, "BUSY_TIMEOUT_S", 3)
    assert command("host", "drain", ONE, "--parallel=1")[0] == 1
    *harmed, last = here.admin.get(f"/hosts/{ONE}/batch", service=SERVICE)["batch"]["servers"]
    assert len({member["harmed_by"] for member in harmed if member["host"] == member["harmed_by"]} - {None}) == 2
    assert "to different hosts have harmed servers" in last["reason"]
