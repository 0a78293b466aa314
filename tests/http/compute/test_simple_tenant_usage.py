"""/os-simple-tenant-usage: server hours in a period, using servers backdated to before all others."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime

import pytest

from kilonova.db.queries import servers
from kilonova.sql.engine import Database
from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare, delete

USAGE = "/os-simple-tenant-usage"
DAY = "start=2020-01-01T06:00:00&end=2020-01-02T06:00:00"


@pytest.fixture(scope="module")
def ran(demo: ComputeClient, alt: ComputeClient, cell: Database) -> Iterator[list[str]]:
    """Servers that ran for 24, 12 and 0 hours of DAY, and one of alt's that ran for 6."""
    times = [
        (demo, datetime(2020, 1, 1), None),
        (demo, datetime(2020, 1, 1, 12), datetime(2020, 1, 2)),
        (demo, datetime(2020, 1, 2, 6), None),
        (alt, datetime(2020, 1, 2), None),
    ]
    made = [boot_bare(client, name=f"ran-{number}")["id"] for number, (client, _, _) in enumerate(times)]
    with cell.write() as connection:
        for uuid, (_, launched, terminated) in zip(made, times, strict=True):
            servers.update(connection, uuid, {"launched_at": launched, "terminated_at": terminated})
    yield made
    for uuid, (client, _, _) in zip(made, times, strict=True):
        delete(client, uuid)


def test_the_usage_of_a_project_is_that_of_its_servers_in_the_period(demo: ComputeClient, ran: list[str]) -> None:
    usage = demo.get(f"{USAGE}/{demo.project}?{DAY}")["tenant_usage"]
    flavor = demo.get("/flavors/42")["flavor"]
    first, second = usage.pop("server_usages")
    assert usage == {
        "tenant_id": demo.project,
        "start": "2020-01-01T06:00:00.000000",
        "stop": "2020-01-02T06:00:00.000000",
        "total_hours": 36.0,
        "total_vcpus_usage": 36.0 * flavor["vcpus"],
        "total_memory_mb_usage": 36.0 * flavor["ram"],
        "total_local_gb_usage": 36.0 * flavor["disk"],
    }
    assert first.pop("uptime") > 5 * 365 * 24 * 3600
    assert first == {
        "instance_id": ran[0],
        "name": "ran-0",
        "hours": 24.0,
        "flavor": flavor["name"],
        "vcpus": flavor["vcpus"],
        "memory_mb": flavor["ram"],
        "local_gb": flavor["disk"],
        "tenant_id": demo.project,
        "started_at": "2020-01-01T00:00:00.000000",
        "ended_at": None,
        "state": "active",
    }
    assert (second["hours"], second["uptime"], second["state"]) == (12.0, 12 * 3600, "terminated")


def test_administrators_list_the_usage_of_all_projects(
    demo: ComputeClient, alt: ComputeClient, admin: ComputeClient, ran: list[str]
) -> None:
    sums = admin.get(f"{USAGE}?{DAY}&detailed=0")["tenant_usages"]
    assert {usage["tenant_id"]: usage["total_hours"] for usage in sums} == {demo.project: 36.0, alt.project: 6.0}
    assert "server_usages" not in sums[0]
    detailed = admin.get(f"{USAGE}?{DAY}&detailed=1")["tenant_usages"]
    assert [len(usage["server_usages"]) for usage in detailed] == [2, 1]


def test_pages_are_numbers_of_servers_from_2_40_on(
    demo: ComputeClient, alt: ComputeClient, admin: ComputeClient, ran: list[str]
) -> None:
    query = f"{USAGE}?{DAY}&detailed=1&limit=2"
    assert "tenant_usages_links" not in admin.at("2.39").get(query)
    assert len(admin.at("2.39").get(query)["tenant_usages"]) == 2
    page = admin.at("2.40").get(query)
    assert [usage["tenant_id"] for usage in page["tenant_usages"]] == [demo.project]
    ((link),) = page["tenant_usages_links"]
    assert link["rel"] == "next"
    assert f"marker={ran[1]}" in link["href"]
    rest = admin.at("2.40").get(f"{query}&marker={ran[1]}")
    assert [usage["tenant_id"] for usage in rest["tenant_usages"]] == [alt.project]
    assert "tenant_usages_links" not in rest
    one = demo.at("2.40").get(f"{USAGE}/{demo.project}?{DAY}&limit=1")
    assert f"{USAGE}/{demo.project}?" in one["tenant_usage_links"][0]["href"]
    assert demo.at("2.40").get(f"{USAGE}/{demo.project}?{DAY}&limit=0") == {"tenant_usage": {}}


def test_a_marker_of_another_project_looks_like_an_unknown_one(demo: ComputeClient, ran: list[str]) -> None:
    path = f"{USAGE}/{demo.project}?{DAY}&marker={ran[3]}"
    assert demo.at("2.40").refused(400, "GET", path) == f"marker [{ran[3]}] not found"
    assert demo.at("2.39").status("GET", path) == 200


def test_without_a_period_the_usage_is_empty(demo: ComputeClient, admin: ComputeClient) -> None:
    assert admin.status("GET", USAGE) == 200
    assert demo.get(f"{USAGE}/{demo.project}?start=2001-01-01T00:00:00&end=2001-01-02 00:00:00.5") == {
        "tenant_usage": {}
    }


@pytest.mark.parametrize("period", ["start=2020-01-01", "end=never", DAY.replace("2020-01-02", "2019-01-02")])
def test_an_invalid_period_is_rejected(admin: ComputeClient, period: str) -> None:
    assert admin.refused(400, "GET", f"{USAGE}?{period}").startswith("Invalid ")


def test_unknown_parameters_are_refused_from_2_75_on(admin: ComputeClient) -> None:
    assert admin.at("2.74").status("GET", f"{USAGE}?colour=red") == 200
    assert admin.at("2.75").status("GET", f"{USAGE}?colour=red") == 400


def test_the_first_value_that_is_not_empty_counts(admin: ComputeClient, ran: list[str]) -> None:
    query = f"start=&end=&detailed=&{DAY}&detailed=1&start=never&end=never&detailed=0"
    usages = admin.get(f"{USAGE}?{query}")["tenant_usages"]
    assert [(usage["total_hours"], len(usage["server_usages"])) for usage in usages] == [(36.0, 2), (6.0, 1)]
    assert admin.status("GET", f"{USAGE}?start=2020-01-01T06:00:00&end=") == 200
    assert admin.status("GET", f"{USAGE}?start=&end=") == 200
