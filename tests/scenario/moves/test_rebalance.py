"""Rebalancing and `capacity --survive` as administrators use them, over HTTP and on the command line."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator

import pytest

from tests.scenario import scheduler_commands, sent_notifications
from tests.scenario.scheduler_commands import SERVICE, Command
from tests.support.cloud import RunningCloud, cloud_fixture
from tests.support.compute_client import BASE
from tests.support.resources import act, boot, delete, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=15)
ONE, HOST, HA = "sim-0001", "OS-EXT-SRV-ATTR:host", "kilonova:ha"
command = scheduler_commands.command


cloud = cloud_fixture(
    each_database=True, hosts=3, config=f"{sent_notifications.CONFIG}[move_batches]\nmax_concurrent = 4\n"
)


@pytest.fixture
def here(cloud: RunningCloud) -> Iterator[RunningCloud]:
    yield cloud
    delete(cloud.admin, *(row["id"] for row in cloud.admin.get("/servers")["servers"]))


@pytest.mark.also_with_threads
def test_servers_are_spread_and_packed_again(here: RunningCloud, command: Command) -> None:
    admin = here.admin.at("2.74")
    pinned = boot(admin, host=ONE, metadata={"kilonova:rebalance": "false"})["id"]
    _, stopped = (boot(admin, host=ONE)["id"] for _ in range(2))
    act(admin, stopped, "os-stop", until="SHUTOFF")

    def count_servers() -> list[int]:
        return sorted(Counter(row[HOST] for row in admin.get("/servers/detail")["servers"]).values())

    assert command("rebalance", "--status") == (1, "kilonova: The cloud has not been rebalanced.\n")
    code, text = command("rebalance", "--spread", "--plan", "--max-moves", "1")
    for words in (
        "Spreads the load: sim-0001 goes from",
        "1 move. 1 server cannot move.",
        "1 of 3 hosts empty",
        "limit of 1",
    ):
        assert (code, words in text) == (0, True), text
    plan = json.loads(command("rebalance", "--spread", "--plan", "--az", "nova", "-f", "json")[1])
    assert (sorted(row["way"] for row in plan["servers"][:2]), plan["servers"][2]["server"]) == (
        ["cold", "live"],
        pinned,
    )
    assert count_servers() == [3]
    code, text = command("rebalance", "--spread")
    assert (code, "The rebalancing is done (moved: 2)." in text, count_servers()) == (0, True, [1, 1, 1])
    assert command("rebalance", "--spread") == (0, "The rebalancing is done. It found no server to move.\n")
    admin.ok("POST", "/os-aggregates", {"aggregate": {"name": "nothing"}})
    assert command("rebalance", "--pack", "--plan", "--aggregate", "nothing") == (0, "The plan has no moves.\n")
    assert (command("rebalance", "--pack", "--parallel", "4")[0], count_servers()) == (0, [3])
    assert wait_for_status(admin, stopped, "SHUTOFF")[HOST] == ONE
    assert "the latest rebalancing is done" in command("rebalance", "--cancel")[1]
    for word in ("status", "pause", "resume", "cancel"):
        assert command("rebalance", "-f", "json", word) == command("rebalance", f"--{word}", "-f", "json")
    assert json.loads(command("rebalance", "status", "-f", "json")[1])["goal"] == "pack"
    assert "--max-moves cannot be used with cancel." in command("rebalance", "cancel", "--max-moves", "2")[1]

    def list_sent() -> list[tuple[str, str, int]]:
        rows = [row for row in sent_notifications.sent(here) if row["event_type"].startswith("rebalance.")]
        return [(row["event_type"], *map(row["payload"]["nova_object.data"].get, ("goal", "moved"))) for row in rows]

    wait_until(lambda: len(list_sent()) == 4)
    phases = (("rebalance.start", 0), ("rebalance.end", 2))
    assert list_sent() == [(event, goal, moved) for goal in ("spread", "pack") for event, moved in phases]
    parts = here.cloud.app.main.current.cloud._parts  # `here.run` is only for stepped tests
    next(part.tasks["rebalance"] for part in parts if "rebalance" in getattr(part, "tasks", ())).run()
    page = here.transport.send("GET", f"{BASE}/metrics", {}, None)[2].decode()
    assert {'kilonova_rebalance_moves{status="moved"} 2.0', "kilonova_rebalance_unfinished 0.0"} <= set(
        page.split("\n")
    )


def test_capacity_says_which_protected_servers_would_stay_down(here: RunningCloud, command: Command) -> None:
    admin = here.admin.at("2.74")
    admin.ok("POST", "/flavors", {"flavor": {"id": "big", "name": "big", "vcpus": 2, "ram": 90_000, "disk": 1}})
    admin.ok(
        "PUT", f"/os-quota-sets/{boot(admin, host=ONE, metadata={HA: 'off'})['tenant_id']}", {"quota_set": {"ram": -1}}
    )
    older, preferred, _ = (
        boot(admin, host=host, flavorRef="big", metadata={HA: "rebuild", "kilonova:ha_priority": priority})["id"]
        for host, priority in ((ONE, "1"), (ONE, "99"), ("sim-0002", "50"))
    )
    code, text = command("capacity", "--survive", "1")
    assert (code, "loss of sim-0001, 2 of 2 protected" in text, "1 unprotected server" in text) == (0, True, True), text
    local = boot(admin, host=ONE, metadata={HA: "restart"})["id"]
    code, text = command("capacity", "--survive", "2")
    for words in ("2 of 4 protected", "for 1 server: 1 DISK_GB, 90,000 MEMORY_MB, 2 VCPU.", "disks are local"):
        assert (code, words in text) == (3, True), text
    survival = json.loads(command("capacity", "--survive", "2", "-f", "json")[1])
    firsts = [survival[key][0]["server"] for key in ("evacuated", "without_host", "not_evacuable")]
    assert (firsts, {row["destination"] for row in survival["evacuated"]}) == ([preferred, older, local], {"sim-0003"})


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("rebalance --spread --aggregate nowhere", "Aggregate nowhere could not be found."),
        ("rebalance --pack --plan --az nowhere", "Availability zone nowhere has no hosts."),
        ("rebalance --pack --threshold 5", "applies only to the goal spread"),
        ("rebalance --spread --max-moves 0", "max_moves"),
        ("rebalance --spread --plan --max-moves 0", "max_moves"),
        ("rebalance --spread --parallel 5", "[move_batches] max_concurrent is 4"),
        ("rebalance --spread --plan --parallel 2", "--parallel cannot be used with --plan."),
        ("rebalance --cancel --max-moves 2", "--max-moves cannot be used with --cancel."),
        ("capacity --survive 1 --flavor 1", "--flavor cannot be used with --survive"),
        ("capacity --survive 4", "Cannot lose 4 hosts: the cloud has 3."),
        ("capacity --survive 0", "hosts"),
    ],
    ids=[
        "aggregate",
        "zone",
        "threshold",
        "moves",
        "planned-moves",
        "parallel",
        "plan",
        "cancel",
        "flavor",
        "hosts",
        "no-hosts",
    ],
)
def test_the_command_refuses_what_it_would_not_apply(command: Command, words: str, message: str) -> None:
    code, text = command(*words.split())
    assert (code, message in text) == (1, True), text


def test_the_api_refuses_what_it_would_not_apply(here: RunningCloud) -> None:
    for path in ("/rebalance-plan", "/rebalance-plan?goal=drain", "/rebalance-plan?goal=pack&zone=nova"):
        assert here.admin.status("GET", path, service=SERVICE) == 400
    assert here.admin.status("POST", f"/hosts/{ONE}/batch", {"batch": {"kind": "spread"}}, service=SERVICE) == 400
    specs = {"extra_specs": {"kilonova:rebalance": "never"}}
    assert "boolean" in here.admin.refused(400, "POST", "/flavors/1/os-extra_specs", specs)
