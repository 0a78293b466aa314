"""Two cells, each with a database, a virtual host, a conductor and an agent of its own, below one API."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.clients.rest import FixedToken, RestClient
from kilonova.cmd.main import main
from kilonova.cmd.support import api_clients
from kilonova.sql.engine import Database
from tests.deploy.deployment import HOSTS, deployment
from tests.deploy.users_and_invariants import DeploymentUsers, clear, find_inconsistencies, wait_until_consistent
from tests.scenario.move_helpers import act_and_wait, boot_with_volume, refusal
from tests.support.compute_client import BASE, ComputeClient
from tests.support.doctor import doctor, faults
from tests.support.processes import command
from tests.support.resources import boot, create, delete, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.full

CELLS = ("cell1", "cell2")
ONE, TWO = "node1-0001", "node2-0001"  # a host of each
POLICY = '"compute:servers:resize:cross_cell": "rule:admin_api and not user_id:%(user_id)s"'
"""Administrators may move the servers of other users across cells."""


@pytest.fixture(scope="module")
def users(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DeploymentUsers]:
    directory = tmp_path_factory.mktemp("cells")
    (directory / "policy.yaml").write_text(POLICY)
    with deployment("mariadb", directory, cells=CELLS) as made:
        found = DeploymentUsers(made)
        found.settle_in(len(CELLS) * HOSTS)
        yield found


def rows(users: DeploymentUsers, cell: str) -> dict[str, str]:
    """Host of each server in a cell's database."""
    database = Database(users.made.url(cell))
    with database.read() as connection:
        found = connection.execute(sa.text("SELECT uuid, host FROM instances WHERE NOT deleted")).all()
    database.dispose()
    return dict(found)


def test_doctor_finds_the_conductor_of_each_cell_also_from_a_host(users, tmp_path):
    checks = doctor(tmp_path, [users.made.config], "")
    assert faults(checks) == {"embedded services": "warning"}, checks
    assert checks["conductor of cell2"]["result"] == "success"
    files = [users.made.config, users.made.directory / "cell2.conf"]
    checks = doctor(tmp_path, files, "[api_database]\nconnection =\n[simulated]\nhosts = 1")
    assert (checks["conductor"]["result"], "database api" in checks) == ("success", False)


def test_servers_go_to_both_cells_and_each_is_in_the_database_of_its_own(users: DeploymentUsers) -> None:
    servers = set()
    for number in range(2 * len(CELLS) * HOSTS):  # one after the other: those chosen for at once may all go to one host
        server = create(users.demo, name=f"s{number}")
        wait_for_status(users.demo, server, "ACTIVE")
        servers.add(server)
    for number, cell in enumerate(CELLS, 1):
        found = rows(users, cell)
        assert {host.split("-")[0] for host in found.values()} == {f"node{number}"}
        servers -= found.keys()
    assert servers == set()
    assert find_inconsistencies(users) == {}
    console = {"os-getConsoleOutput": {"length": 5}}
    for row in users.servers():
        assert users.demo.ok("POST", f"/servers/{row['id']}/action", console)["output"]
    clear(users)


def test_a_resize_crosses_cells_where_the_policy_allows_it(users: DeploymentUsers) -> None:
    admin, demo = users.admin.at("2.53"), users.demo.at("2.53")
    server, _ = boot_with_volume(demo, tags=["red"])
    home, away = CELLS if server in rows(users, CELLS[0]) else CELLS[::-1]
    node = rows(users, home)[server].split("-")[0]
    near = [f"/os-services/{row['id']}" for row in admin.get("/os-services")["services"] if node in row["host"]]
    for service in near:
        admin.ok("PUT", service, {"status": "disabled"})

    def cells_after(client: ComputeClient, action: str, value: object, status: str, cell: str) -> None:
        client.ok("POST", f"/servers/{server}/action", {action: value})
        assert wait_for_status(demo, server, status)["tags"] == ["red"]
        wait_until(lambda: [one for one in CELLS if server in rows(users, one)] == [cell])

    larger = {"flavorRef": "1"}
    cells_after(demo, "resize", larger, "ACTIVE", home)
    cells_after(admin, "resize", larger, "VERIFY_RESIZE", away)
    cells_after(demo, "revertResize", None, "ACTIVE", home)
    wait_until_consistent(users)
    cells_after(admin, "resize", larger, "VERIFY_RESIZE", away)
    cells_after(demo, "confirmResize", None, "ACTIVE", away)
    assert users.guests() == [(server, rows(users, away)[server])]
    history = demo.get(f"/servers/{server}/os-instance-actions")["instanceActions"]
    assert [row["action"] for row in history[:3]] == ["confirmResize", "resize", "revertResize"]
    assert demo.get(f"/servers/{server}/os-instance-actions/{history[-1]['request_id']}")["instanceAction"]["events"]
    assert [row["status"] for row in admin.get("/os-migrations")["migrations"]] == ["confirmed", "reverted", "error"]
    for service in near:
        admin.ok("PUT", service, {"status": "enabled"})
    clear(users)


def migrate(users: DeploymentUsers, server: str, host: str, then: str = "confirmResize") -> None:
    if (server, host) not in users.guests():
        act_and_wait(users.admin, server, "migrate", {"host": host}, "VERIFY_RESIZE")
        act_and_wait(users.admin, server, then, None, "ACTIVE")
        wait_until_consistent(users)


def test_a_cold_migration_crosses_cells_under_the_rule_of_a_resize(users: DeploymentUsers) -> None:
    admin, (server, _) = users.admin, boot_with_volume(users.demo)
    for host, then, cell in (
        (TWO, "confirmResize", "cell2"),
        (ONE, "revertResize", "cell2"),
        (ONE, "confirmResize", "cell1"),
    ):
        migrate(users, server, host, then)
        assert [name for name in CELLS if server in rows(users, name)] == [cell]

    own = boot(admin, host=ONE)["id"]
    assert "cross_cell does not allow it" in refusal(admin, 400, own, "migrate", {"host": TWO})
    body = {"batch": {"kind": "cross-cell-drain"}}
    assert "cross_cell" in admin.refused(403, "POST", f"/hosts/{ONE}/batch", body, service="/scheduler")
    assert admin.get(f"/os-services?host={ONE}")["services"][0]["status"] == "enabled"
    delete(admin, own)
    clear(users)


def test_one_rebalancing_spreads_the_servers_within_each_cell(users: DeploymentUsers) -> None:
    for host in (ONE, ONE, TWO, TWO):
        migrate(users, boot(users.demo)["id"], host)
    before, body = [rows(users, cell).keys() for cell in CELLS], {"rebalance": {"goal": "spread"}}
    with ThreadPoolExecutor(4) as pool:
        requests = [pool.submit(users.admin.status, "POST", "/rebalance", body, service="/scheduler") for _ in range(4)]
    assert sorted(request.result() for request in requests) == [202, 409, 409, 409]

    def read() -> dict[str, Any]:
        return users.admin.get("/rebalance", service="/scheduler")["rebalance"]

    wait_until(lambda: read()["status"] == "done")
    assert sorted((row["source"], row["status"]) for row in read()["servers"]) == [(ONE, "moved"), (TWO, "moved")]
    assert [rows(users, cell).keys() for cell in CELLS] == before
    assert [len(set(rows(users, cell).values())) for cell in CELLS] == [2, 2]
    wait_until_consistent(users)
    clear(users)


def test_a_cell_is_emptied_by_drains_that_keep_the_flavors(users: DeploymentUsers, monkeypatch, capsys) -> None:
    def host_command(*words: str) -> tuple[int, Any]:
        capsys.readouterr()
        code = main(["host", *words, "-f", "json"])
        return code, json.loads(capsys.readouterr().out)

    def cell_command(*words: str) -> str:
        done = command("cell", *words, "--config-file", str(users.made.config))
        assert done.returncode == 0, done.stderr
        return done.stdout

    def describe_servers() -> dict[str, Any]:
        return {row["id"]: (row["status"], row["flavor"], row["addresses"]) for row in users.servers()}

    client = RestClient("scheduler", BASE + "/scheduler", users.admin.transport, FixedToken(users.admin.token))
    monkeypatch.setattr(api_clients, "create_scheduler_client", lambda _arguments: client)
    servers = [boot_with_volume(users.demo)[0], boot(users.demo)["id"], boot(users.demo)["id"]]
    for server, host in zip(servers, (ONE, ONE, "node1-0002"), strict=True):
        migrate(users, server, host)
    act_and_wait(users.demo, servers[1], "os-stop", None, "SHUTOFF")
    before = describe_servers()

    (cell,) = re.findall(r"cell1 +\W* *([0-9a-f-]{36})", cell_command("list_cells"))
    cell_command("update_cell", "--cell_uuid", cell, "--disable")
    wait_until(lambda: str(host_command("drain", ONE, "--cross-cell", "--plan")).count("node2-") == 2)
    assert host_command("drain", ONE, "--plan")[0] == 1
    for host, count in ((ONE, 2), ("node1-0002", 1)):
        code, batch = host_command("drain", host, "--cross-cell")
        assert (code, [(row["status"], row["way"]) for row in batch["servers"]]) == (0, [("moved", "cold")] * count)
    wait_until_consistent(users)
    assert (rows(users, "cell1"), rows(users, "cell2").keys()) == ({}, set(servers))
    assert describe_servers() == before

    cell_command("update_cell", "--cell_uuid", cell, "--enable")
    for host in (ONE, "node1-0002"):
        code, batch = host_command("restore", host)
        assert (code, {row["status"] for row in batch["servers"]}) == (0, {"gone"})
    clear(users)
