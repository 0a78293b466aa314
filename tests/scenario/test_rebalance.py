"""Rebalancing as administrators use it, over HTTP and on the command line."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator

import pytest

from kilonova.conductor import metrics
from kilonova.conductor.reconciler_loop import ReconcilerLoop
from kilonova.core.metrics import Meters
from tests.databases import CloudDatabases
from tests.scenario import scheduler_commands, sent_notifications
from tests.scenario.running_cloud import RunningCloud, act, boot, start_cloud, wait_for_status
from tests.scenario.scheduler_commands import SERVICE, Command
from tests.support.waiting import wait_until

ONE, HOST = "sim-0001", "OS-EXT-SRV-ATTR:host"
command = scheduler_commands.command


@pytest.fixture(scope="module")
def here(tmp_path_factory: pytest.TempPathFactory, cloud_databases: CloudDatabases) -> Iterator[RunningCloud]:
    folder = tmp_path_factory.mktemp("rebalance") / "state"
    config = f"{sent_notifications.CONFIG}[move_batches]\nmax_concurrent = 4\n"
    with start_cloud(folder, cloud_databases, hosts=3, config=config) as made:
        yield made


def test_servers_are_spread_and_packed_again(here: RunningCloud, command: Command) -> None:
    admin = here.admin.at("2.74")
    pinned = boot(admin, host=ONE, metadata={"kilonova:rebalance": "false"})["id"]
    _, stopped = (boot(admin, host=ONE)["id"] for _ in range(2))
    act(admin, stopped, "os-stop")
    wait_for_status(admin, stopped, "SHUTOFF")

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

    def list_sent() -> list[tuple[str, str, int]]:
        rows = [row for row in sent_notifications.sent(here) if row["event_type"].startswith("rebalance.")]
        return [(row["event_type"], *map(row["payload"]["nova_object.data"].get, ("goal", "moved"))) for row in rows]

    wait_until(lambda: len(list_sent()) == 4)
    phases = (("rebalance.start", 0), ("rebalance.end", 2))
    assert list_sent() == [(event, goal, moved) for goal in ("spread", "pack") for event, moved in phases]
    meters = Meters(metrics.METRICS)
    ReconcilerLoop(here.cloud.api, meters=meters).run("rebalance")
    page = b"".join(meters({"REQUEST_METHOD": "GET", "PATH_INFO": "/metrics"}, lambda *_: None)).decode()
    assert {'kilonova_rebalance_moves{status="moved"} 2.0', "kilonova_rebalance_unfinished 0.0"} <= set(
        page.split("\n")
    )


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--spread --aggregate nowhere", "Aggregate nowhere could not be found."),
        ("--pack --plan --az nowhere", "Availability zone nowhere has no hosts."),
        ("--pack --threshold 5", "applies only to the goal spread"),
        ("--spread --max-moves 0", "max_moves"),
        ("--spread --plan --max-moves 0", "max_moves"),
        ("--spread --parallel 5", "[move_batches] max_concurrent is 4"),
        ("--spread --plan --parallel 2", "--parallel cannot be used with --plan."),
        ("--cancel --max-moves 2", "--max-moves cannot be used with --cancel."),
    ],
    ids=["aggregate", "zone", "threshold", "moves", "planned-moves", "parallel", "plan", "cancel"],
)
def test_the_command_refuses_what_it_would_not_apply(command: Command, words: str, message: str) -> None:
    code, text = command("rebalance", *words.split())
    assert (code, message in text) == (1, True), text


def test_the_api_refuses_what_it_would_not_apply(here: RunningCloud) -> None:
    for path in ("/rebalance-plan", "/rebalance-plan?goal=drain", "/rebalance-plan?goal=pack&zone=nova"):
        assert here.admin.status("GET", path, service=SERVICE) == 400
    assert here.admin.status("POST", f"/hosts/{ONE}/batch", {"batch": {"kind": "spread"}}, service=SERVICE) == 400
    specs = {"extra_specs": {"kilonova:rebalance": "never"}}
    assert "boolean" in here.admin.refused(400, "POST", "/flavors/1/os-extra_specs", specs)
