"""Two cells, each with a database, a virtual host, a conductor and an agent of its own, below one API."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import sqlalchemy as sa

from kilonova.sql.engine import Database
from tests.deploy.deployment import HOSTS, deployment
from tests.deploy.users_and_invariants import DeploymentUsers, clear, find_inconsistencies, wait_until_consistent
from tests.http.compute.cloud import ComputeClient
from tests.scenario.move_helpers import boot_with_volume
from tests.scenario.running_cloud import create, wait_for_status
from tests.support.doctor import doctor, faults
from tests.support.waiting import wait_until

pytestmark = pytest.mark.full

CELLS = ("cell1", "cell2")


@pytest.fixture(scope="module")
def people(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DeploymentUsers]:
    directory = tmp_path_factory.mktemp("cells")
    (directory / "policy.yaml").write_text('"compute:servers:resize:cross_cell": "role:admin"')
    with deployment("mariadb", directory, cells=CELLS) as made:
        found = DeploymentUsers(made)
        found.settle_in(len(CELLS) * HOSTS)
        yield found


def rows(people: DeploymentUsers, cell: str) -> dict[str, str]:
    """Host of each server in a cell's database."""
    database = Database(people.made.url(cell))
    with database.read() as connection:
        found = connection.execute(sa.text("SELECT uuid, host FROM instances WHERE NOT deleted")).all()
    database.dispose()
    return dict(found)


def test_doctor_finds_the_conductor_of_each_cell_also_from_a_host(people, tmp_path):
    checks = doctor(tmp_path, [people.made.config], "")
    assert faults(checks) == {"embedded services": "warning"}, checks
    assert checks["conductor of cell2"]["result"] == "success"
    files = [people.made.config, people.made.directory / "cell2.conf"]
    checks = doctor(tmp_path, files, "[api_database]\nconnection =\n[simulated]\nhosts = 1")
    assert (checks["conductor"]["result"], "database api" in checks) == ("success", False)


def test_servers_go_to_both_cells_and_each_is_in_the_database_of_its_own(people: DeploymentUsers) -> None:
    servers = set()
    for number in range(2 * len(CELLS) * HOSTS):  # one after the other: those chosen for at once may all go to one host
        server = create(people.demo, name=f"s{number}")
        wait_for_status(people.demo, server, "ACTIVE")
        servers.add(server)
    for number, cell in enumerate(CELLS, 1):
        found = rows(people, cell)
        assert {host.split("-")[0] for host in found.values()} == {f"node{number}"}
        servers -= found.keys()
    assert servers == set()
    assert find_inconsistencies(people) == {}
    console = {"os-getConsoleOutput": {"length": 5}}
    for row in people.servers():
        assert people.demo.ok("POST", f"/servers/{row['id']}/action", console)["output"]
    clear(people)


def test_a_resize_crosses_cells_where_the_policy_allows_it(people: DeploymentUsers) -> None:
    admin, demo = people.admin.at("2.53"), people.demo.at("2.53")
    server, _ = boot_with_volume(demo, tags=["red"])
    home, away = CELLS if server in rows(people, CELLS[0]) else CELLS[::-1]
    node = rows(people, home)[server].split("-")[0]
    near = [f"/os-services/{row['id']}" for row in admin.get("/os-services")["services"] if node in row["host"]]
    for service in near:
        admin.ok("PUT", service, {"status": "disabled"})

    def cells_after(client: ComputeClient, action: str, value: object, status: str, cell: str) -> None:
        client.ok("POST", f"/servers/{server}/action", {action: value})
        assert wait_for_status(demo, server, status)["tags"] == ["red"]
        wait_until(lambda: [one for one in CELLS if server in rows(people, one)] == [cell])

    larger = {"flavorRef": "1"}
    cells_after(demo, "resize", larger, "ACTIVE", home)
    cells_after(admin, "resize", larger, "VERIFY_RESIZE", away)
    cells_after(demo, "revertResize", None, "ACTIVE", home)
    wait_until_consistent(people)
    cells_after(admin, "resize", larger, "VERIFY_RESIZE", away)
    cells_after(demo, "confirmResize", None, "ACTIVE", away)
    assert people.guests() == [(server, rows(people, away)[server])]
    history = demo.get(f"/servers/{server}/os-instance-actions")["instanceActions"]
    assert [row["action"] for row in history[:3]] == ["confirmResize", "resize", "revertResize"]
    assert demo.get(f"/servers/{server}/os-instance-actions/{history[-1]['request_id']}")["instanceAction"]["events"]
    assert [row["status"] for row in admin.get("/os-migrations")["migrations"]] == ["confirmed", "reverted", "error"]
    for service in near:
        admin.ok("PUT", service, {"status": "enabled"})
    clear(people)
