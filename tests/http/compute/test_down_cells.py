"""Servers in an unreachable cell are shown with partial data from 2.69 on, and do not affect other cells."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import psycopg
import pytest
import sqlalchemy as sa

from kilonova.core import clock
from kilonova.sql.engine import Database
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import boot, boot_bare, build_server_body, delete, network, wait_for_status

CELL = "c1c1c1c1-0000-4000-8000-00000000dead"
PARTS = {"id", "status", "links"}


@pytest.fixture(scope="module", autouse=True)
def _refused_connections():
    with mock.patch("psycopg.connect", side_effect=psycopg.OperationalError("connection failed: Connection refused")):
        yield


@pytest.fixture(scope="module")
def found(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[RunningCloud, str, str]]:
    """A cloud, the ID of a server in a reachable cell, and the ID of a server in a down cell."""
    with start_cloud(tmp_path_factory.mktemp("down") / "state", hosts=1) as cloud:
        client = cloud.demo.at("2.96")
        here, lost = (
            boot_bare(client, name=name, networks=[{"uuid": network(cloud.demo)}])["id"] for name in ("here", "lost")
        )
        move_to_down_cell(cloud, lost)
        yield cloud, here, lost


def move_to_down_cell(cloud: RunningCloud, server: str) -> None:
    """Move a server to a cell whose database refuses connections."""
    values = {"uuid": CELL, "server": server, "now": str(clock.utcnow())}
    for name, statement in ("api", _ADD_CELL), ("api", _MOVE), ("cell1", _HIDE):
        database = Database(f"sqlite:///{cloud.directory}/databases/{name}.db")
        with database.write() as connection:
            connection.execute(statement, values)
        database.dispose()
    cloud.demo.request("GET", f"/servers/{server}")  # the API gets to know the cell


_ADD_CELL = sa.text(
    "INSERT INTO cell_mappings (uuid, name, transport_url, database_connection, disabled, created_at) "
    "VALUES (:uuid, 'far', 'none:///', 'postgresql://nobody@127.0.0.1:1/none', false, :now)"
)
_MOVE = sa.text("UPDATE instance_mappings SET cell_uuid = :uuid WHERE instance_uuid = :server")
_HIDE = sa.text("UPDATE instances SET hidden = true WHERE uuid = :server")


def listed(client: ComputeClient, query: str = "") -> dict[str, Any]:
    return {server["id"]: server for server in client.get(f"/servers/detail{query}")["servers"]}


def test_a_list_has_the_known_attributes_first(found: tuple[RunningCloud, str, str]) -> None:
    cloud, here, lost = found
    client = cloud.demo.at("2.69")
    index = client.get("/servers")["servers"]
    assert [server["id"] for server in index] == [lost, here]
    assert index[0].keys() == PARTS
    assert index[0]["status"] == "UNKNOWN"
    partial = listed(client)[lost]
    assert partial.keys() == PARTS | {"tenant_id", "created"}
    assert partial["tenant_id"] == client.project
    assert listed(client)[here]["status"] == "ACTIVE"
    assert lost in listed(cloud.admin.at("2.69"), "?all_tenants=1")
    assert lost not in listed(cloud.admin.at("2.69"))


def test_a_list_leaves_them_out_before_2_69_and_where_it_filters_sorts_or_has_pages(
    found: tuple[RunningCloud, str, str],
) -> None:
    cloud, here, _ = found
    assert list(listed(cloud.demo.at("2.68"))) == [here]
    for query in "?limit=9", "?sort_key=display_name", "?name=.":
        assert list(listed(cloud.demo.at("2.69"), query)) == [here]


def test_show_returns_the_attributes_from_the_request_spec(found: tuple[RunningCloud, str, str]) -> None:
    cloud, _, lost = found
    server = cloud.demo.at("2.70").get(f"/servers/{lost}")["server"]
    known = {"tenant_id", "created", "user_id", "image", "flavor"}
    assert server.keys() == PARTS | known | {"OS-EXT-AZ:availability_zone", "OS-EXT-STS:power_state"}
    assert (server["status"], server["user_id"], server["OS-EXT-STS:power_state"]) == ("UNKNOWN", cloud.demo.user, 0)
    assert server["flavor"]["original_name"] == "m1.nano"
    assert server["image"]["id"]
    assert cloud.demo.at("2.71").get(f"/servers/{lost}")["server"]["server_groups"] == []


def test_other_requests_for_a_server_in_a_down_cell_ask_for_a_retry(found: tuple[RunningCloud, str, str]) -> None:
    cloud, _, lost = found
    for method, path, body in (
        ("GET", "/os-instance-actions", None),
        ("PUT", "", {"server": {"name": "n"}}),
        ("POST", "/action", {"os-stop": None}),
        ("DELETE", "", None),
    ):
        answer = cloud.demo.at("2.69").request(method, f"/servers/{lost}{path}", body)
        assert (answer.status, "retry-after" in answer.headers) == (503, True), (method, path, answer.body)
    assert cloud.demo.at("2.68").status("GET", f"/servers/{lost}") == 503


@pytest.mark.parametrize(
    "path",
    [
        f"/os-hypervisors/{CELL}",
        f"/os-hypervisors?marker={CELL}",
        "/os-hypervisors?hypervisor_hostname_pattern=far",
        f"/os-migrations?marker={CELL}",
        f"/os-simple-tenant-usage?marker={CELL}",
        "/os-console-auth-tokens/token",
    ],
)
def test_what_may_be_in_a_down_cell_is_not_called_missing(found, path):
    assert found[0].admin.at("2.96").status("GET", path) == 503


def test_a_service_is_changed_only_if_no_down_cell_can_be_meant(found):
    admin, enable = found[0].admin.at("2.96"), {"status": "enabled"}
    (service,) = admin.get("/os-services?host=sim-0001")["services"]
    admin.ok("PUT", f"/os-services/{service['id']}", enable)
    assert admin.status("PUT", f"/os-services/{CELL}", enable) == 503
    assert admin.at("2.52").status("PUT", "/os-services/enable", {"host": "far", "binary": "nova-compute"}) == 503
    (service,) = admin.at("2.52").get("/os-services?host=sim-0001")["services"]
    assert admin.at("2.52").status("DELETE", f"/os-services/{service['id']}") == 503


def test_a_zone_or_host_that_may_be_in_a_down_cell_asks_for_a_retry(found):
    admin = found[0].admin.at("2.96")

    def request(**values):
        return admin.status("POST", "/servers", build_server_body(admin, networks="none", **values))

    (service,) = admin.get("/os-services?host=sim-0001")["services"]
    admin.ok("PUT", f"/os-services/{service['id']}", {"status": "disabled"})
    statuses = [request(availability_zone="nova"), request(availability_zone="typo"), request(host="far")]
    admin.ok("PUT", f"/os-services/{service['id']}", {"status": "enabled"})
    assert statuses == [503, 400, 503]


def test_events_for_a_down_cell_ask_for_a_retry_after_the_others_are_delivered(found):
    cloud, _, lost = found
    here = boot_bare(cloud.admin.at("2.96"))
    events = [{"name": "power-update", "server_uuid": id_, "tag": "POWER_OFF"} for id_ in (lost, here["id"])]
    assert cloud.admin.at("2.96").status("POST", "/os-server-external-events", {"events": events}) == 503
    wait_for_status(cloud.admin, here, "SHUTOFF")


def test_other_projects_do_not_see_servers_in_a_down_cell(found: tuple[RunningCloud, str, str]) -> None:
    cloud, _, lost = found
    cloud.admin.at("2.69").ok("GET", f"/servers/{lost}")
    other = login(cloud.transport, "alt_demo", "alt_demo").at("2.69")
    assert other.status("GET", f"/servers/{lost}") == 404
    assert other.get("/servers")["servers"] == []


def test_the_rest_of_the_cloud_works(found: tuple[RunningCloud, str, str]) -> None:
    cloud, _, _ = found
    admin = cloud.admin.at("2.96")
    used = cloud.demo.get("/limits")["limits"]["absolute"]["totalInstancesUsed"]
    assert used == 2  # quotas count servers in all cells
    for path in (
        "/os-services", "/os-hypervisors/detail", "/os-availability-zone/detail", "/os-migrations", "/os-aggregates",
        "/os-server-groups", "/os-simple-tenant-usage",
    ):  # fmt: skip
        admin.get(path)
    delete(cloud.demo, boot(cloud.demo.at("2.96"), name="new")["id"])


def test_a_deployment_can_refuse_lists_that_lack_servers(tmp_path: Path) -> None:
    option = "[api]\nlist_records_by_skipping_down_cells = false\n"
    with start_cloud(tmp_path / "state", hosts=1, config=option) as cloud:
        server = boot_bare(cloud.demo)["id"]
        move_to_down_cell(cloud, server)
        assert "does not answer" in cloud.demo.at("2.68").refused(503, "GET", "/servers")
        assert [row["id"] for row in cloud.demo.at("2.69").get("/servers")["servers"]] == [server]
