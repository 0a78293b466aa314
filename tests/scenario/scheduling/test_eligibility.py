"""The eligibility matrix of flavors, images and projects against aggregates, and per-request filter switches."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from kilonova.scheduler.dry_run import eligibility
from tests.databases import CloudDatabases
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.resources import boot, delete
from tests.support.waiting import wait_until

SERVICE = "/scheduler"
FLAVORS = {
    "gpu": (256, {"aggregate_instance_extra_specs:gpu": "yes"}),
    "huge": (2_000_000, {}),
    "broken": (256, {"hw:numa_nodes": "2"}),
}


@pytest.fixture(scope="module")
def here(tmp_path_factory: pytest.TempPathFactory, cloud_databases: CloudDatabases) -> Iterator[RunningCloud]:
    """Three hosts. The columns are: reserved (host 1), mixed (hosts 1 and 2), unused, and no aggregate (host 3)."""
    with start_cloud(tmp_path_factory.mktemp("board") / "state", cloud_databases, hosts=3) as made:
        admin = made.admin
        for name, (ram, specs) in FLAVORS.items():
            admin.ok("POST", "/flavors", {"flavor": {"id": name, "name": name, "ram": ram, "vcpus": 1, "disk": 1}})
            admin.ok("POST", f"/flavors/{name}/os-extra_specs", {"extra_specs": specs})
        rows = {row["name"]: row["id"] for row in get_eligibility(made)["rows"]}
        patch = [{"op": "add", "path": "/os_distro", "value": "cirros"}]
        kind = "application/openstack-images-v2.1-json-patch"
        admin.ok("PATCH", f"/v2/images/{rows[CIRROS]}", patch, service="/image", Content_Type=kind)
        rules = {"gpu": "yes", "instance_type": "gpu", "filter_tenant_id": rows["demo"], "os_distro": "windows"}
        rules["trait:CUSTOM_GPU"] = "required"
        for name, hosts, metadata in (("reserved", [1], rules), ("mixed", [1, 2], {}), ("unused", [], {})):
            number = admin.ok("POST", "/os-aggregates", {"aggregate": {"name": name}})["aggregate"]["id"]
            admin.ok("POST", f"/os-aggregates/{number}/action", {"set_metadata": {"metadata": metadata}})
            for host in hosts:
                admin.ok("POST", f"/os-aggregates/{number}/action", {"add_host": {"host": f"sim-000{host}"}})
        wait_until(lambda: [row["hosts"] for row in get_eligibility(made)["columns"]] == [1, 2, 0, 1])
        yield made


def get_eligibility(here: RunningCloud, **body: Any) -> Any:
    return here.admin.ok("POST", "/board", {"board": body}, service=SERVICE)["board"]


def cells(found: Any, name: str) -> Any:
    return next(row["cells"] for row in found["rows"] if row["name"] == name)


def verdicts(found: Any, name: str) -> str:
    return " ".join(cell["verdict"] for cell in cells(found, name))


CIRROS = "cirros-0.6.3-x86_64-disk"
CONFINED, KEPT_OUT = "allowed partly empty blocked", "blocked partly empty allowed"


@pytest.mark.slow(sample=6)
@pytest.mark.parametrize(
    ("switch", "row", "expected"),
    [
        ("AggregateInstanceExtraSpecsFilter", "gpu", CONFINED),
        ("AggregateTypeAffinityFilter", "m1.tiny", KEPT_OUT),
        ("AggregateImagePropertiesIsolation", CIRROS, KEPT_OUT),
        ("AggregateMultiTenancyIsolation", "admin", KEPT_OUT),
        ("require_tenant_aggregate", "demo", CONFINED),
        ("isolate_aggregates", "m1.tiny", KEPT_OUT),
    ],
)
def test_a_filter_is_switched_on_for_one_eligibility_request(
    here: RunningCloud, switch: str, row: str, expected: str
) -> None:
    found = get_eligibility(here, filters={switch: True})
    assert verdicts(found, row) == expected
    assert cells(found, row)[1]["text"].startswith(f"{switch} rejects 1 host: ")
    configured = here.admin.get("/filters", service=SERVICE)["filters"]
    assert [each["name"] for each in found["filters"] if each not in configured] == [switch]
    assert verdicts(get_eligibility(here), row) == "allowed allowed empty allowed"


def test_a_lack_of_room_does_not_hide_a_rule(here: RunningCloud) -> None:
    assert (
        verdicts(get_eligibility(here, filters={"AggregateTypeAffinityFilter": True}), "huge")
        == "blocked full empty full"
    )


def test_a_flavor_that_the_api_rejects_blocks_only_its_row(here: RunningCloud) -> None:
    assert cells(get_eligibility(here), "broken")[0]["reasons"][0]["by"] == "Compute API"


def test_simulations_and_capacity_take_the_same_switches(here: RunningCloud) -> None:
    def ask(what: str, **filters: bool) -> Any:
        return here.admin.ok("POST", f"/{what}", {what: {"flavor": "gpu", "filters": filters}}, service=SERVICE)

    admin, service = here.admin.at("2.11"), {"host": "sim-0001", "binary": "nova-compute"}
    admin.ok("PUT", "/os-services/force-down", service | {"forced_down": True})
    wait_until(lambda: ask("capacity")["capacity"]["hosts"] == 2)
    assert ask("capacity", ComputeFilter=False)["capacity"]["hosts"] == 3
    assert ask("simulate", AggregateInstanceExtraSpecsFilter=True)["decision"]["outcome"] == "no_valid_host"
    admin.ok("PUT", "/os-services/force-down", service | {"forced_down": False})
    wait_until(lambda: ask("capacity")["capacity"]["hosts"] == 3)


def test_unknown_names_are_refused(here: RunningCloud) -> None:
    bodies: list[Any] = [{part: ["nosuch"]} for part in ("flavors", "images", "projects", "aggregates")]
    for body in (*bodies, {"filters": {"nosuch": True}}, {"flavors": ["gpu"] * 31}):
        assert here.admin.status("POST", "/board", {"board": body}, service=SERVICE) == 400


@pytest.mark.integration
def test_a_slow_eligibility_request_is_cut_short_and_blocks_only_others_of_its_kind(
    here: RunningCloud, monkeypatch: pytest.MonkeyPatch
) -> None:
    started, go_on, real = threading.Event(), threading.Event(), eligibility.find_rejected_hosts

    def slow(*arguments: Any) -> Any:
        started.set()
        go_on.wait(60)
        return real(*arguments)

    monkeypatch.setattr(eligibility, "find_rejected_hosts", slow)
    monkeypatch.setattr(eligibility, "TIME_LIMIT", 0)
    with ThreadPoolExecutor() as pool:
        first = pool.submit(get_eligibility, here, flavors=["gpu", "huge"], images=[], projects=["demo"])
        assert started.wait(60)
        assert here.admin.status("POST", "/board", {"board": {}}, service=SERVICE) == 503
        delete(here.demo, boot(here.demo.at("2.37"), networks="none")["id"])
        go_on.set()
    assert (len(first.result()["rows"]), first.result()["omitted"]) == (1, {"rows": 2, "columns": 0})


def test_unavailable_hosts_and_failed_servers_are_summed_up(here: RunningCloud) -> None:
    def problems() -> Any:
        return here.admin.get("/problems", service=SERVICE)["problems"]

    def set_service(host: str, **fields: Any) -> None:
        (service,) = here.admin.at("2.53").get(f"/os-services?host={host}&binary=nova-compute")["services"]
        here.admin.at("2.53").ok("PUT", f"/os-services/{service['id']}", fields)

    healthy = problems()
    assert healthy == {"hosts": [], "hosts_down": 0, "hosts_disabled": 0, "servers_in_error": 0, "cells_down": []}
    server = boot(here.admin.at("2.37"), networks="none", availability_zone="nova:sim-0003")["id"]
    here.admin.ok("POST", f"/servers/{server}/action", {"os-resetState": {"state": "error"}})
    set_service("sim-0002", status="disabled", disabled_reason="new fans")
    set_service("sim-0003", forced_down=True)
    hosts = [
        {"name": "sim-0003", "state": "down", "reason": None, "servers": 1},
        {"name": "sim-0002", "state": "disabled", "reason": "new fans", "servers": 0},
    ]
    assert problems() == healthy | {"hosts": hosts, "hosts_down": 1, "hosts_disabled": 1, "servers_in_error": 1}
    wait_until(lambda: verdicts(get_eligibility(here), "m1.tiny") == "allowed partly empty blocked")
    reasons = [sorted(row["unavailable"] for row in cell["reasons"]) for cell in cells(get_eligibility(here), "huge")]
    assert reasons == [[False], [False, True], [], [True]]
    set_service("sim-0002", status="enabled")
    set_service("sim-0003", forced_down=False)
    delete(here.admin, server)
    assert problems() == healthy


def test_listed_decisions_name_their_first_server_and_its_action(here: RunningCloud) -> None:
    def subjects() -> Any:
        found = here.admin.get(f"/decisions?with_subject=true&server={server}", service=SERVICE)["decisions"]
        return [row["subject"] for row in found]

    server = boot(here.admin.at("2.37"), name="mover", networks="none")["id"]
    here.admin.ok("POST", f"/servers/{server}/action", {"migrate": None})
    wait_until(lambda: len(subjects()) == 2)
    delete(here.admin, server)
    assert subjects() == [{"id": server, "name": "mover", "action": action} for action in ("migrate", "create")]
