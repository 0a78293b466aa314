"""Explanations of scheduling decisions, dry runs that write nothing, and who may see them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.clients.rest import FixedToken, RestClient
from kilonova.cmd.support import api_clients
from tests.scenario.move_helpers import get_host
from tests.scenario.scheduler_commands import SERVICE, Command, command, wait_for_decision
from tests.support.cloud import NO_LEFTOVERS, RunningCloud, cloud_fixture
from tests.support.compute_client import BASE
from tests.support.resources import boot, create, delete, flavor, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=8)
__all__ = ["command"]  # fixtures

CONFIG = "[quota]\ninstances = -1\ncores = -1\nram = -1\n[simulated]\nmemory_mb = 4096\nvcpus = 4\n"
HEARTBEAT_TABLES = {"agents", "services", "conductors", "compute_nodes"}
"""Tables that change by themselves."""


here = cloud_fixture(each_database=True, hosts=3, config=CONFIG)


def stages(decision: dict[str, Any]) -> dict[str, Any]:
    return {row["name"]: row for row in decision["stages"]}


def unwrapped(result: tuple[int, str]) -> str:
    return " ".join(result[1].split())


@pytest.mark.also_with_threads
def test_a_scheduling_decision_is_explained_stage_by_stage(here: RunningCloud, command: Command) -> None:
    server = boot(here.demo.at("2.37"), networks="none")["id"]
    host = get_host(here, server)
    decision = wait_for_decision(here, server, f"?host={host}")
    assert [row["number"] for row in decision["stages"]] == list(range(1, 9))
    told = stages(decision)
    assert told["candidates"]["candidates"] == told["host states"]["hosts"] == 3
    assert told["filters"]["rounds"][0]["filters"][0]["name"] == "ComputeFilter"
    assert told["claim"]["winners"] == {server: host}
    assert len(told["claim"]["alternates"]) == 2
    assert all(told[name]["milliseconds"] > 0 for name in ("request", "candidates", "filters", "weighers", "claim"))
    assert decision["fate"]["what"] == "winner"
    assert (
        wait_for_decision(here, decision["request_id"])["id"]
        == wait_for_decision(here, str(decision["id"]))["id"]
        == decision["id"]
    )
    code, text = command("explain", server, "--all", "--host", told["claim"]["alternates"][0])
    assert code == 0
    for words in (
        "placed",
        "ComputeFilter: 3 → 3",
        f"winner {host}",
        f"The scheduler chose {host}.",
        "is an alternate",
        "4 candidates",
    ):
        assert words in unwrapped((code, text))
    assert max(map(len, text.splitlines())) <= 80
    code, text = command("explain", decision["request_id"], "-f", "json")
    assert (code, json.loads(text)["id"]) == (0, decision["id"])
    delete(here.demo, server)


def test_the_second_of_two_equal_requests_says_when_the_hosts_were_looked_at(
    here: RunningCloud, command: Command
) -> None:
    servers = [boot(here.demo.at("2.37"), networks="none")["id"] for _ in range(2)]
    told = stages(wait_for_decision(here, servers[1]))["host states"]
    assert told["hosts"] == 3
    assert told["listed_at"] is not None
    assert 1 <= told["looked_at"] <= 3
    assert f"were filtered and weighed at {told['listed_at']}" in command("explain", servers[1], "--all")[1]
    delete(here.demo, *servers)


def test_a_server_may_be_given_by_name_if_the_name_is_unique(here: RunningCloud, command: Command) -> None:
    demo = here.demo.at("2.37")
    server = boot(demo, networks="none", name="one.and+only")["id"]
    wait_for_decision(here, server)
    assert command("explain", "one.and+only", "-f", "json")[0] == 0
    twin = boot(demo, networks="none", name="one.and+only")["id"]
    code, text = command("explain", "one.and+only")
    assert code == 1
    assert "Several servers have the name one.and+only" in text
    assert server in text
    assert twin in text
    delete(here.demo, server, twin)


def test_no_valid_host_names_the_filter_to_those_who_may_know(here: RunningCloud, command: Command) -> None:
    extra = {"extra_specs": {"capabilities:hypervisor_type": "zVM"}}
    admin = here.admin
    made = admin.ok("POST", "/flavors", {"flavor": {"name": "odd", "ram": 64, "vcpus": 1, "disk": 1}})["flavor"]["id"]
    admin.ok("POST", f"/flavors/{made}/os-extra_specs", extra)
    server = create(here.demo.at("2.37"), networks="none", flavorRef=made)
    wait_for_status(here.demo, server, "ERROR")
    plain = here.demo.get(f"/servers/{server}")["server"]["fault"]
    assert plain["message"] == (
        "No valid host was found. There are not enough hosts available. "
        "Reason: no host with room has the capabilities that its flavor requires."
    )
    assert "details" not in plain
    details = admin.get(f"/servers/{server}")["server"]["fault"]["details"]
    assert details.startswith("Filters: ComputeCapabilitiesFilter left none of 3 hosts. 3 hosts: its hypervisor_type")
    assert "The nearest miss is sim-" in details
    decision = wait_for_decision(here, server)
    assert (decision["outcome"], decision["explanation"]) == ("no_valid_host", details)
    code, text = command("explain", server)
    assert (code, "candidates" in text) == (0, False)
    assert text.startswith("No host was found: ComputeCapabilitiesFilter rejected 3 remaining hosts")
    assert "ComputeCapabilitiesFilter: 3 → 0, 3 rejected" in command("explain", server, "--all")[1]
    delete(here.demo, server)
    admin.ok("DELETE", f"/flavors/{made}")


def test_a_cloud_that_is_full_says_what_runs_out(here: RunningCloud, command: Command) -> None:
    def list_used():  # as the hosts have last reported it, perhaps with the servers of earlier tests
        return {row["memory_mb_used"] for row in here.admin.at("2.1").get("/os-hypervisors/detail")["hypervisors"]}

    wait_until(lambda: list_used() == {512})
    large = flavor(here.demo, "m1.large")
    server = create(here.demo.at("2.37"), networks="none", flavorRef=large)
    wait_for_status(here.demo, server, "ERROR")
    shortage = stages(wait_for_decision(here, server))["candidates"]["shortage"]
    assert shortage["reasons"] == [{"hosts": 3, "text": shortage["first"][0]["text"]}]
    lack = "it needs 8,192 MB of memory, the largest of 3 hosts has 3,584 free."
    assert unwrapped(command("explain", server)).startswith(f"No host was found: {lack}")
    assert unwrapped(command("simulate", "--flavor", "m1.large")).startswith(f"None fits: {lack}")
    assert unwrapped(command("capacity", "--flavor", "m1.large")) == f"None fits: {lack}"
    delete(here.demo, server)


@pytest.mark.parametrize(
    ("policy", "size", "reason"),
    [
        ("anti-affinity", "m1.nano", "Server 4: its anti-affinity group already uses every suitable host."),
        ("affinity", "m1.small", "Server 2: its affinity group is on a host that cannot take it."),
    ],
)
def test_a_request_that_failed_as_a_whole_has_no_winner_and_its_owner_learns_why(
    here: RunningCloud, command: Command, monkeypatch: pytest.MonkeyPatch, policy: str, size: str, reason: str
) -> None:
    demo = here.demo.at("2.64")
    group = demo.ok("POST", "/os-server-groups", {"server_group": {"name": "g", "policy": policy}})["server_group"]
    image = here.demo.get("/v2/images?name=cirros-0.6.3-x86_64-disk", service="/image")["images"][0]["id"]
    body = {"name": "four", "flavorRef": flavor(demo, size), "imageRef": image, "networks": "none", "min_count": 4}
    server = demo.ok("POST", "/servers", {"server": body, "os:scheduler_hints": {"group": group["id"]}})["server"]["id"]
    wait_for_status(demo, server, "ERROR")
    servers = wait_for_decision(here, server)["servers"]
    text = unwrapped(command("explain", server, "--all"))
    assert text.startswith("The request failed as a whole: only ")
    assert (reason in text, "winner" in text) == (True, False)
    assert here.admin.get(f"/decisions?server={server}", service=SERVICE)["decisions"][0]["host"] is None

    preview = command("explain", server, "--owner")
    owner = RestClient("scheduler", BASE + SERVICE, here.transport, FixedToken(demo.token))
    monkeypatch.setattr(api_clients, "create_scheduler_client", lambda _: owner)
    assert command("explain", server) == preview
    for told in (unwrapped(preview), demo.get(f"/servers/{server}")["server"]["fault"]["message"]):
        assert (told.endswith(reason), "sim-" in told) == (True, False)
    delete(demo, *servers)
    demo.ok("DELETE", f"/os-server-groups/{group['id']}")


def dump(here: RunningCloud) -> dict[str, list[Any]]:
    """Every row of every database, except what changes by itself."""
    found = {}
    for database in here.cloud._databases:
        with database.read() as connection:
            for table in set(sa.inspect(database._reader).get_table_names()) - HEARTBEAT_TABLES:
                rows = connection.execute(sa.text(f"SELECT * FROM {table}"))
                found[f"{database.url.database}.{table}"] = sorted(map(repr, rows))
    return found


def test_a_dry_run_and_a_count_of_what_fits_write_nothing(here: RunningCloud, command: Command) -> None:
    group = here.admin.at("2.64").ok(
        "POST", "/os-server-groups", {"server_group": {"name": "apart", "policy": "anti-affinity"}}
    )["server_group"]["id"]
    before = dump(here)
    code, text = command(
        "simulate",
        "--flavor",
        "m1.tiny",
        "--image",
        "cirros-0.6.3-x86_64-disk",
        "--count",
        "3",
        "--hint",
        f"group={group}",
        "-f",
        "json",
    )
    assert code == 0
    winners = stages(json.loads(text))["claim"]["winners"]
    assert len(set(winners.values())) == 3
    assert command("simulate", "--flavor", "m1.tiny", "--count", "4", "--hint", f"group={group}")[0] == 3
    assert command("capacity", "--flavor", "m1.tiny")[0] == 0
    assert dump(here) == before
    here.admin.ok("DELETE", f"/os-server-groups/{group}", status=204)


def test_the_capacity_is_what_then_really_fits(here: RunningCloud, command: Command) -> None:
    fits = json.loads(command("capacity", "--flavor", "m1.small", "-f", "json")[1])
    assert 0 < fits["fits"] <= 6
    demo = here.demo.at("2.37")
    small = flavor(demo, "m1.small")
    servers = [boot(demo, networks="none", flavorRef=small)["id"] for _ in range(fits["fits"])]
    refused = create(demo, networks="none", flavorRef=small)
    wait_for_status(demo, refused, "ERROR")
    code, text = command("capacity", "--flavor", "m1.small")
    assert (code, text.partition(":")[0]) == (3, "None fits")
    delete(demo, refused, *servers)
    assert here.left() == NO_LEFTOVERS


def test_a_past_request_can_be_simulated_again(here: RunningCloud, command: Command, tmp_path: Path) -> None:
    server = boot(here.demo.at("2.37"), networks="none")["id"]
    spec = stages(wait_for_decision(here, server))["request"]["spec"]
    (tmp_path / "spec.json").write_text(json.dumps(spec))
    for words in (("--server", server), ("--spec", str(tmp_path / "spec.json"))):
        code, text = command("simulate", *words, "-f", "json")
        assert (code, stages(json.loads(text))["request"]["spec"]["flavor"]) == (0, spec["flavor"])
    delete(here.demo, server)


def test_recorded_requests_are_replayed_under_other_settings(
    here: RunningCloud, command: Command, tmp_path: Path
) -> None:
    servers = [boot(here.demo.at("2.37"), networks="none")["id"] for _ in range(3)]
    for server in servers:
        wait_for_decision(here, server)
    delete(here.demo, *servers)
    file = str(tmp_path / "recording.json")
    code, text = command("record", file, "--last", "3")
    assert (code, text) == (0, f"3 requests and 3 hosts are in {file}.\n")
    stacking = ("ram", "cpu", "disk")
    changes = [word for name in stacking for word in ("--set", f"{name}_weight_multiplier=-1")]
    changes += ["--set", "io_ops_weight_multiplier=0"]
    code, text = command("replay", file, "--empty", *changes, "-f", "json")
    found = json.loads(text)
    assert (code, found["before"]["hosts_used"], found["after"]["hosts_used"]) == (0, 3, 1)
    assert (found["after"]["placed"], found["moved"]) == (3, 2)
    assert command("replay", file, "--empty", *changes, "-f", "json")[1] == text
    assert command("replay", file, "--empty", "--set", "max_attempts=2")[1].startswith("No difference: ")
    table = command("replay", file, "--empty", *changes)[1]
    assert ("hosts in use" in table, "servers placed" in table) == (True, False)


def test_lists_are_in_pages_and_only_for_administrators(here: RunningCloud) -> None:
    for _ in range(2):
        delete(here.demo, boot(here.demo.at("2.37"), networks="none")["id"])
    server = boot(here.demo.at("2.37"), networks="none")["id"]
    wait_for_decision(here, server)
    first = here.admin.get("/decisions?limit=2", service=SERVICE)
    assert len(first["decisions"]) == 2
    (link,) = first["decisions_links"]
    assert link["href"].startswith(f"{BASE}{SERVICE}/decisions?limit=2&marker=")
    second = here.admin.get(link["href"].removeprefix(BASE + SERVICE), service=SERVICE)["decisions"]
    assert second[0]["id"] < first["decisions"][-1]["id"]
    (own,) = here.admin.get(f"/decisions?server={server}&outcome=placed", service=SERVICE)["decisions"]
    assert (own["servers"], own["host"]) == (1, get_host(here, server))
    asked = {"simulate": {"flavor": "m1.tiny"}}, {"capacity": {"flavor": "m1.tiny"}}
    for method, path, body in (
        ("GET", "/decisions", None),
        ("GET", f"/decisions/{server}", None),
        ("GET", "/recording", None),
        ("POST", "/simulate", asked[0]),
        ("POST", "/capacity", asked[1]),
    ):
        assert here.demo.status(method, path, body, service=SERVICE) == 403
        nobody = here.demo.__class__(here.transport, "", "", "")
        assert nobody.status(method, path, body, service=SERVICE) == 401
    document = here.admin.get("/openapi.json", service=SERVICE)
    assert set(document["paths"]) >= {"/decisions", "/decisions/{reference}", "/simulate", "/capacity", "/recording"}
    delete(here.demo, server)


def test_the_error_for_a_non_administrator_names_the_credentials_to_use(
    here: RunningCloud, command: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    way, token = here.transport, FixedToken(here.demo.token)
    monkeypatch.setattr(
        api_clients, "create_scheduler_client", lambda _: RestClient("scheduler", BASE + SERVICE, way, token)
    )
    monkeypatch.setattr(
        api_clients, "create_compute_client", lambda _: RestClient("compute", f"{BASE}/compute/v2.1", way, token)
    )
    for words in (("explain", "1", "--all"), ("capacity", "--flavor", "m1.tiny"), ("record", "/tmp/x")):
        code, text = command(*words)
        assert (code, "--os-cloud kilonova-admin" in text) == (1, True)


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("simulate",), "--flavor, --server or --spec"),
        (("simulate", "--flavor", "nosuch"), "Flavor nosuch could not be found."),
        (("simulate", "--flavor", "m1.tiny", "--image", "nosuch"), "Image nosuch could not be found."),
        (("simulate", "--flavor", "m1.tiny", "--az", "a:b:c:d"), "Invalid availability_zone format"),
        (("simulate", "--flavor", "m1.tiny", "--az", "nosuch"), "zone nosuch is not available. Available: nova."),
        (("simulate", "--flavor", "m1.tiny", "--hint", "nothing"), "The hint nothing is not KEY=VALUE."),
        (("simulate", "--flavor", "m1.tiny", "--hint", "group=no"), "group"),
        (("simulate", "--flavor", "m1.tiny", "--count", "0"), "count"),
        (("simulate", "--server", "00000000-0000-4000-8000-000000000000"), "there is no such server"),
        (("simulate", "--spec", "/nosuch"), "/nosuch cannot be used: no such file or directory."),
        (("explain", "00000000-0000-4000-8000-000000000000"), "No scheduling decision about"),
        (("explain", "a/../b?c"), "There is no server with the name a/../b?c."),
        (("explain", "9" * 40), "No scheduling decision about"),
        (("capacity",), "--flavor, --server or --spec"),
        (("record", "/nosuch/file"), "cannot be used"),
        (("replay", "/nosuch"), "cannot be used"),
    ],
)
def test_bad_input_is_one_clear_sentence(command: Command, words: tuple[str, ...], said: str) -> None:
    code, text = command(*words)
    assert code == 1
    assert text.startswith("kilonova: ")
    assert said in text
    assert text.count("\n") == 1


def test_operators_see_what_conductors_repair_and_can_have_it_done_now(here: RunningCloud, command: Command) -> None:
    code, printed = command("reconcile")
    assert code == 0
    assert "| guests " in printed
    assert command("reconcile", "guests", "--dry-run") == (0, "nothing to do\n")
    assert command("reconcile", "guests") == (0, "nothing to do\n")
    code, printed = command("reconcile", "nonsense")
    assert code == 1
    assert "There is no reconciler nonsense. There are: guests, " in printed


@pytest.mark.parametrize(
    ("spec", "value", "cause"),
    [
        ("resources:VGPU", "1", "it needs 1 VGPU, and none of 3 hosts has that much free"),
        ("resources:CUSTOM_NONE", "1", "the resource class CUSTOM_NONE, which this cloud does not have"),
        ("trait:CUSTOM_NONE", "forbidden", "the trait CUSTOM_NONE, which this cloud does not have"),
    ],
)
def test_a_missing_resource_class_or_trait_is_named(here: RunningCloud, spec: str, value: str, cause: str) -> None:
    made = here.admin.ok("POST", "/flavors", {"flavor": {"name": spec, "ram": 64, "vcpus": 1, "disk": 1}})["flavor"][
        "id"
    ]
    here.admin.ok("POST", f"/flavors/{made}/os-extra_specs", {"extra_specs": {spec: value}})
    server = create(here.demo.at("2.37"), flavorRef=made, networks="none")
    assert spec.partition(":")[2] in wait_for_status(here.demo, server, "ERROR")["fault"]["message"]
    assert cause in wait_for_decision(here, server)["answer"]
    delete(here.demo, server)
