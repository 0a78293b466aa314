"""/servers/{id}/shares, tested against a fake Manila."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from kilonova.core import ids
from kilonova.db.queries import way_back
from tests.support.cloud import start_cloud
from tests.support.compute_client import ComputeClient
from tests.support.fake_port import serve_app
from tests.support.resources import boot_bare, delete
from tests.support.waiting import wait_until
from tests.workflows.fake_manila import Manila, share

pytestmark = pytest.mark.slow(sample=2)


@pytest.fixture(scope="module")
def manila() -> Manila:
    return Manila()


@pytest.fixture(scope="module")
def clients(manila: Manila, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[ComputeClient, ComputeClient]]:
    """An administrator and a member in a cloud with shares."""
    with ExitStack() as stack:
        port = stack.enter_context(serve_app(manila))
        config = (
            f"[manila]\nendpoint_override = http://127.0.0.1:{port}/v2\n[DEFAULT]\nmy_shared_fs_storage_ip = 10.8.8.8\n"
        )
        cloud = stack.enter_context(start_cloud(tmp_path_factory.mktemp("state"), hosts=1, config=config))
        yield cloud.admin.at("2.97"), cloud.demo.at("2.97")


@pytest.fixture(scope="module")
def member(clients: tuple[ComputeClient, ComputeClient]) -> ComputeClient:
    return clients[1]


@pytest.fixture
def server(member: ComputeClient) -> Iterator[str]:
    """The path of a server that is off."""
    made = boot_bare(member)
    path = f"/servers/{made['id']}"
    power(member, path, "os-stop", "SHUTOFF")
    yield path
    if member.status("GET", path) == 200:
        delete(member, made["id"])


@pytest.fixture
def data(manila: Manila) -> str:
    """The id of a new share."""
    manila.shares.append(share())
    return str(manila.shares[-1]["id"])


def power(client: ComputeClient, server: str, action: str, status: str) -> None:
    client.ok("POST", f"{server}/action", {action: None}, status=202)
    wait_until(lambda: client.get(server)["server"]["status"] == status)


def attach(client: ComputeClient, server: str, data: str, **more: str) -> dict[str, Any]:
    body = {"share": {"share_id": data, **more}}
    made: dict[str, Any] = client.ok("POST", f"{server}/shares", body, status=201)["share"]
    wait_until(lambda: status_of(client, server, data) != "attaching")
    return made


def status_of(client: ComputeClient, server: str, data: str) -> str:
    return str(client.get(f"{server}/shares/{data}")["share"]["status"])


@pytest.mark.also_with_threads
def test_a_share_is_mounted_while_its_server_runs(
    member: ComputeClient, manila: Manila, server: str, data: str
) -> None:
    assert attach(member, server, data) == {"share_id": data, "status": "attaching", "tag": data}
    assert member.get(f"{server}/shares") == {"shares": [{"share_id": data, "status": "inactive", "tag": data}]}
    assert manila.hosts(data) == ["10.8.8.8"]
    power(member, server, "os-start", "ACTIVE")
    assert status_of(member, server, data) == "active"
    power(member, server, "os-stop", "SHUTOFF")
    assert status_of(member, server, data) == "inactive"
    assert member.ok("DELETE", f"{server}/shares/{data}", status=200) is None
    wait_until(lambda: member.get(f"{server}/shares") == {"shares": []})
    assert manila.hosts(data) == []


def test_administrators_see_where_a_share_comes_from(
    clients: tuple[ComputeClient, ComputeClient], manila: Manila, server: str, data: str
) -> None:
    admin, member = clients
    attach(member, server, data, tag="music")
    shown = admin.get(f"{server}/shares/{data}")["share"]
    assert ids.is_uuid_like(shown.pop("uuid"))
    assert shown == {"share_id": data, "status": "inactive", "tag": "music", "export_location": f"10.9.9.9:/{data}"}


def test_servers_of_a_host_share_its_access(member: ComputeClient, manila: Manila, server: str, data: str) -> None:
    other = boot_bare(member)
    power(member, f"/servers/{other['id']}", "os-stop", "SHUTOFF")
    for path in (server, f"/servers/{other['id']}"):
        attach(member, path, data)
    delete(member, other["id"])
    assert manila.hosts(data) == ["10.8.8.8"]
    member.ok("DELETE", f"{server}/shares/{data}")
    wait_until(lambda: member.get(f"{server}/shares") == {"shares": []})


def test_a_deleted_server_loses_its_access(member: ComputeClient, manila: Manila, server: str) -> None:
    manila.shares.append(share("CEPHFS"))
    data = manila.shares[-1]["id"]
    attach(member, server, data)
    uuid = server.rpartition("/")[2]
    assert manila.hosts(data) == [f"kilonova-{uuid}"]
    delete(member, uuid)
    (rule,) = (rule for rule in manila.rules.values() if rule["share"] == data)
    assert rule["state"] == "queued_to_deny"


def test_a_share_is_stored_with_manilas_id_and_the_export_for_users(
    clients: tuple[ComputeClient, ComputeClient], server: str, data: str
) -> None:
    made = clients[0].ok("POST", f"{server}/shares", {"share": {"share_id": data.upper()}}, status=201)["share"]
    assert (made["share_id"], made["tag"], made["export_location"]) == (data, data, f"10.9.9.9:/{data}")


def test_servers_with_shares_cannot_be_suspended(member: ComputeClient, server: str, data: str) -> None:
    attach(member, server, data)
    power(member, server, "os-start", "ACTIVE")
    assert "has shares" in member.refused(409, "POST", f"{server}/action", {"suspend": None})
    assert "vm_state active" in member.refused(409, "DELETE", f"{server}/shares/{data}")


def test_shares_that_cannot_be_attached_are_refused_with_the_reason(
    member: ComputeClient, manila: Manila, server: str, data: str
) -> None:
    def refused(status: int, wanted: str, **more: str) -> str:
        return member.refused(status, "POST", f"{server}/shares", {"share": {"share_id": wanted, **more}})

    busy, foreign, hidden = share(status="creating"), share("CIFS"), share(exports=[])
    manila.shares += [busy, foreign, hidden]
    assert "it is creating, not available" in refused(409, busy["id"])
    assert "its protocol is CIFS" in refused(409, foreign["id"])
    assert "no export location" in refused(409, hidden["id"])
    nobody = ids.new_uuid()
    assert refused(404, nobody) == f"Share {nobody} could not be found."
    attach(member, server, data, tag="music")
    assert "attached already" in refused(409, data)
    manila.shares.append(share())
    assert "has the tag music" in refused(409, manila.shares[-1]["id"], tag="music")
    refused(400, data, tag="no spaces")
    member.refused(404, "GET", f"{server}/shares/{nobody}")
    member.refused(404, "DELETE", f"{server}/shares/{nobody}")


def test_a_cloud_without_shares_says_so(demo: ComputeClient, server_without_shares: str) -> None:
    client = demo.at("2.97")
    assert client.get(f"{server_without_shares}/shares") == {"shares": []}
    body = {"share": {"share_id": ids.new_uuid()}}
    answer = client.refused(404, "POST", f"{server_without_shares}/shares", body)
    assert answer == "This cloud has no shared file system service."
    assert client.at("2.96").status("GET", f"{server_without_shares}/shares") == 404


@pytest.fixture
def server_without_shares(demo: ComputeClient) -> Iterator[str]:
    made = boot_bare(demo)
    power(demo, f"/servers/{made['id']}", "os-stop", "SHUTOFF")
    yield f"/servers/{made['id']}"
    delete(demo, made["id"])


def test_a_tag_that_an_export_would_change_is_refused_while_the_way_back_is_kept(
    member, server, data, manila, monkeypatch
):
    attach(member, server, data, tag="data")
    manila.shares.append(share())
    other = manila.shares[-1]["id"]
    with monkeypatch.context() as patch:
        patch.setattr(way_back.WayBackCache, "get", lambda _: way_back.WayBack(way_back.KEPT))
        for tag in ("Data", "d" * 49):
            body = {"share": {"share_id": other, "tag": tag}}
            assert "way back" in member.refused(400, "POST", f"{server}/shares", body)
    assert attach(member, server, other, tag="Data")["tag"] == "Data"
