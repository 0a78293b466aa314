"""Lists of migrations. The tests write the records, to choose their times and statuses."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import Any

import pytest

from kilonova.core import ids
from kilonova.db.cell_schema import migrations
from kilonova.sql.engine import Database
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import boot_bare, create_user, delete

Record = dict[str, Any]
HOSTS = {
    "source_compute": "sim-0001", "source_node": "node-1", "dest_compute": "sim-0002", "dest_node": "node-2",
    "dest_host": "10.0.0.2",
}  # fmt: skip


@pytest.fixture(scope="module")
def moved(demo: ComputeClient) -> Iterator[str]:
    """A server of demo's."""
    server = boot_bare(demo)["id"]
    yield server
    delete(demo, server)


@pytest.fixture(scope="module")
def records(demo: ComputeClient, alt: ComputeClient, moved: str, cell: Database) -> Iterator[list[Record]]:
    """A finished resize of demo's server, its running live migration, a resize of another project, a hidden one."""
    rows: list[Record] = [
        {"migration_type": "resize", "status": "confirmed", "old_instance_type_id": 1, "new_instance_type_id": 2},
        {"migration_type": "live-migration", "status": "running", "memory_total": 2**40, "memory_remaining": 7},
        {"migration_type": "resize", "status": "error", "project_id": alt.project, "instance_uuid": ids.new_uuid()},
        {"migration_type": "resize", "status": "migrating", "hidden": True},
    ]
    common: Record = {"instance_uuid": moved, "project_id": demo.project, "user_id": demo.user, **HOSTS}
    made = [
        common | {"uuid": ids.new_uuid(), "created_at": datetime(2021, 1, 1 + day)} | row
        for day, row in enumerate(rows)
    ]
    with cell.write() as connection:
        connection.execute(migrations.delete())  # those of earlier tests
        for row in made:
            (row["id"],) = connection.execute(migrations.insert(), row).inserted_primary_key or ()
    yield made
    with cell.write() as connection:
        connection.execute(migrations.delete())


@pytest.fixture(scope="module")
def manager(admin: ComputeClient, demo: ComputeClient) -> ComputeClient:
    """Somebody who manages the project demo."""
    create_user(admin, "demo-manager", "manager", demo.project)
    return login(admin.transport, "demo-manager", "demo")


def listed(client: ComputeClient, query: str = "") -> list[str]:
    """The uuids in a list."""
    return [row["uuid"] for row in client.get(f"/os-migrations?{query}")["migrations"]]


def test_a_migration_is_shown_with_what_each_version_knows_of_it(
    admin: ComputeClient, demo: ComputeClient, records: list[Record]
) -> None:
    resize, live = records[0], records[1]
    oldest = {
        "id": resize["id"],
        "instance_uuid": resize["instance_uuid"],
        "status": "confirmed",
        "old_instance_type_id": 1,
        "new_instance_type_id": 2,
        "created_at": "2021-01-01T00:00:00.000000",
        "updated_at": None,
        **HOSTS,
    }
    added = {
        "2.22": {},
        "2.23": {"migration_type": "resize"},
        "2.58": {},
        "2.59": {"uuid": resize["uuid"]},
        "2.79": {},
        "2.80": {"user_id": demo.user, "project_id": demo.project},
    }
    for version, more in added.items():
        oldest |= more
        assert admin.at(version).get("/os-migrations?status=confirmed")["migrations"] == [oldest], version
    path = f"servers/{live['instance_uuid']}/migrations/{live['id']}"
    (shown,) = admin.at("2.23").get("/os-migrations?migration_type=live-migration")["migrations"]
    assert [link["rel"] for link in shown["links"]] == ["self", "bookmark"]
    assert all(link["href"].endswith(path) for link in shown["links"])
    assert "links" not in admin.at("2.22").get("/os-migrations?migration_type=live-migration")["migrations"][0]


def test_filters_choose_migrations_and_hidden_ones_never_appear(
    admin: ComputeClient, demo: ComputeClient, records: list[Record]
) -> None:
    resize, live, foreign = (row["uuid"] for row in records[:3])
    latest = admin.at("2.80")
    assert listed(latest) == [foreign, live, resize]
    assert listed(latest, "hidden=true") == []
    assert listed(latest, "host=sim-0002&hidden=0") == [foreign, live, resize]
    assert listed(latest, "source_compute=sim-0002") == []
    assert listed(latest, f"instance_uuid={records[0]['instance_uuid']}") == [live, resize]
    assert listed(latest, f"user_id={demo.user}&project_id={demo.project}") == [live, resize]
    assert listed(latest, "changes-since=2021-01-02T00:00:00Z") == [foreign, live]
    assert listed(latest, "changes-since=2021-01-02T00:00:00&changes-before=2021-01-02T00:00:00") == [live]
    assert admin.at("2.65").status("GET", "/os-migrations?changes-before=2021-01-02T00:00:00") == 400
    assert admin.at("2.58").status("GET", "/os-migrations?changes-since=never&colour=red") == 200
    assert admin.at("2.59").status("GET", "/os-migrations?colour=red") == 400
    assert admin.at("2.79").status("GET", f"/os-migrations?project_id={demo.project}") == 400
    wrong = "changes-since=2021-01-02T00:00:00&changes-before=2021-01-01T00:00:00"
    assert "changes-since" in latest.refused(400, "GET", f"/os-migrations?{wrong}")


def test_pages_begin_after_a_marker_from_2_59_on(admin: ComputeClient, records: list[Record]) -> None:
    resize, live, foreign = (row["uuid"] for row in records[:3])
    page = admin.at("2.59").get("/os-migrations?limit=2")
    assert [row["uuid"] for row in page["migrations"]] == [foreign, live]
    assert f"marker={live}" in page["migrations_links"][0]["href"]
    assert listed(admin.at("2.59"), f"limit=2&marker={live}") == [resize]
    assert "migrations_links" not in admin.at("2.58").get("/os-migrations?limit=2")
    assert admin.at("2.59").refused(400, "GET", "/os-migrations?marker=x") == "marker [x] not found"


def test_managers_list_those_of_their_project_without_hosts(
    manager: ComputeClient, demo: ComputeClient, records: list[Record]
) -> None:
    assert manager.status("GET", "/os-migrations") == 403
    assert manager.at("2.80").status("GET", "/os-migrations?project_id=another") == 403
    assert demo.at("2.80").status("GET", f"/os-migrations?project_id={demo.project}") == 403
    shown = manager.at("2.80").get(f"/os-migrations?project_id={demo.project}")["migrations"]
    assert [row["uuid"] for row in shown] == [records[1]["uuid"], records[0]["uuid"]]
    assert {row[name] for row in shown for name in HOSTS} == {None}


def test_a_server_shows_its_live_migration_in_progress(
    admin: ComputeClient, manager: ComputeClient, records: list[Record]
) -> None:
    live = records[1]
    path = f"/servers/{live['instance_uuid']}/migrations"
    assert admin.at("2.22").status("GET", path) == 404
    shown = {
        "id": live["id"],
        "server_uuid": live["instance_uuid"],
        "status": "running",
        "memory_total_bytes": 2**40,
        "memory_processed_bytes": None,
        "memory_remaining_bytes": 7,
        "disk_total_bytes": None,
        "disk_processed_bytes": None,
        "disk_remaining_bytes": None,
        "created_at": "2021-01-02T00:00:00.000000",
        "updated_at": "2021-01-02T00:00:00.000000",
        **HOSTS,
    }
    for version, more in {
        "2.23": {},
        "2.58": {},
        "2.59": {"uuid": live["uuid"]},
        "2.79": {},
        "2.80": {"user_id": live["user_id"], "project_id": live["project_id"]},
    }.items():
        shown |= more
        assert admin.at(version).get(path) == {"migrations": [shown]}
        assert admin.at(version).get(f"{path}/{live['id']}") == {"migration": shown}
    assert manager.at("2.80").get(path) == {"migrations": [shown | dict.fromkeys(HOSTS)]}
    assert manager.at("2.80").status("GET", f"{path}/{live['id']}") == 403


@pytest.mark.parametrize("which", ["0", "9" * 40, "x"])
def test_another_id_is_not_found(admin: ComputeClient, records: list[Record], which: str) -> None:
    number = str(records[int(which)]["id"]) if which == "0" else which
    refusal = admin.at("2.23").refused(404, "GET", f"/servers/{records[0]['instance_uuid']}/migrations/{number}")
    assert "no live migration" in refusal


def test_servers_refuse_unknown_parameters_from_2_102_on(admin: ComputeClient, moved: str) -> None:
    assert admin.at("2.101").status("GET", f"/servers/{moved}/migrations?colour=red") == 200
    assert admin.at("2.102").status("GET", f"/servers/{moved}/migrations?colour=red") == 400
