"""This release opens the state directory that each earlier one left behind, and finishes the work it was killed at."""

from __future__ import annotations

import lzma
import re
import sqlite3
from collections.abc import Iterator, Set
from contextlib import closing, contextmanager
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from kilonova.cmd.main import main
from kilonova.core import clock
from tests.support.compute_client import ComputeClient
from tests.support.resources import IMAGE, NETWORK, VOLUME, act, delete, image, wait_for_status, wait_for_volume_status
from tests.support.waiting import wait_until
from tests.upgrade.keep import SNAPSHOT, seen, up
from tests.upgrade.released_state import unpack
from tools.released import RELEASES, release_names

pytestmark = pytest.mark.integration
WITH_ALL_FILES = [name for name in release_names() if name != "66f92a6"]
"""66f92a6 had no backups, snapshots, recordings of calls, or moves of servers."""
OUTCOMES = {
    "resized": "VERIFY_RESIZE",
    "shelved": "SHELVED_OFFLOADED",
    "rebuilt": "ACTIVE",
    "imaged": "ACTIVE",
    "migrated": "ACTIVE",
}


@dataclass(frozen=True)
class Opened:
    """An old cloud that runs again. expected: see `keep`."""

    demo: ComputeClient
    admin: ComputeClient
    expected: dict[str, Any]


@contextmanager
def open_release(release: str, place: Path, expired_for: timedelta = timedelta(days=1)) -> Iterator[Opened]:
    """Start the cloud of a release. expired_for: the time since its tokens expired, whatever the archive's age."""
    expected = unpack(release, place)
    with closing(sqlite3.connect(place / "state/databases/identity.db")) as identity, identity:
        identity.execute("UPDATE identity_tokens SET expires_at = ?", [(clock.utcnow() - expired_for).isoformat(" ")])
    with up(place / "state") as cloud:
        yield Opened(cloud.login("demo"), cloud.login("admin"), expected)


@pytest.fixture(scope="module", params=release_names())
def old(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Opened]:
    """A cloud that has finished the work that was under way."""
    with open_release(request.param, tmp_path_factory.mktemp("old")) as opened:
        assert_work_is_finished(opened)
        yield opened


@pytest.fixture(params=release_names())
def own(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Opened]:
    with open_release(request.param, tmp_path) as opened:
        yield opened


def assert_work_is_finished(old: Opened) -> None:
    work = old.expected["work"]
    wait_for_status(old.demo, work["built"], "ACTIVE", 60)
    wait_for_status(old.demo, work["halting"], "SHUTOFF", 60)
    wait_for_volume_status(old.demo, work["spare"], "in-use")
    wait_until(lambda: old.demo.status("GET", f"/servers/{work['doomed']}") == 404, 60)
    for name in OUTCOMES.keys() & work.keys():
        wait_for_status(old.demo, work[name], OUTCOMES[name], 60)
    if "resized" in work:
        wait_until(lambda: old.demo.get(f"/images/{work['copy']}", service=IMAGE)["status"] == "active", 60)
        (move,) = old.admin.get(f"/os-migrations?instance_uuid={work['migrated']}")["migrations"]
        assert move["status"] == "completed"
        act(old.demo, work["unconfirmed"], "revertResize")
        assert wait_for_status(old.demo, work["unconfirmed"], "ACTIVE", 60)["flavor"]["original_name"] == "m1.nano"


def test_users_see_what_they_had(old: Opened) -> None:
    assert_seen(old.demo, old.expected, changed=set(old.expected["work"].values()))


def test_the_load_balancer_service_is_added(old: Opened) -> None:
    assert_has_load_balancers(old.demo)


def assert_has_load_balancers(demo: ComputeClient) -> None:
    catalogue = demo.get("/v3/auth/catalog", service="/identity")["catalog"]
    (service,) = (one for one in catalogue if one["type"] == "load-balancer")
    assert service["endpoints"][0]["url"].endswith("/load-balancer")
    network = demo.get("/networks?name=private", service=NETWORK)["networks"][0]["id"]
    body = {"loadbalancer": {"vip_network_id": network}}
    made = demo.ok("POST", "/v2/lbaas/loadbalancers", body, service="/load-balancer")["loadbalancer"]
    demo.ok("DELETE", f"/v2/lbaas/loadbalancers/{made['id']}", service="/load-balancer")


def assert_seen(demo: ComputeClient, expected: dict[str, Any], changed: Set[str] = frozenset()) -> None:
    now = seen(demo)
    for kind, before in expected["seen"].items():
        found = {_key(row): row for row in now[kind]}
        for row in before:
            if changed.isdisjoint((row.get("id"), row.get("device_id"))):
                shown = found[_key(row)]  # it may have new attributes
                assert {name: shown.get(name) for name in _lasting(row)} == _lasting(_corrected(row)), (kind, row)


def test_the_catalogue_is_kept_and_groups_can_be_added(old: Opened) -> None:
    identity = {"service": "/identity/v3"}
    (compute,) = old.admin.get("/services?type=compute", **identity)["services"]
    endpoints = old.admin.get(f"/endpoints?service_id={compute['id']}", **identity)["endpoints"]
    base = compute["links"]["self"].partition("/identity")[0]
    assert [endpoint["url"] for endpoint in endpoints] == [f"{base}/compute/v2.1"] * 3
    old.admin.ok("PATCH", f"/endpoints/{endpoints[0]['id']}", {"endpoint": {"name": "first"}}, **identity)
    group = old.admin.ok("POST", "/groups", {"group": {"name": "new"}}, **identity)["group"]["id"]
    old.admin.ok("PUT", f"/groups/{group}/users/{old.demo.user}", **identity)
    assert [row["id"] for row in old.demo.get(f"/users/{old.demo.user}/groups", **identity)["groups"]] == [group]


def test_quotas_count_the_servers_that_are_there(old: Opened) -> None:
    flavors = [server["flavor"] for server in old.demo.get("/servers/detail")["servers"]]
    used = old.demo.get("/limits")["limits"]["absolute"]
    found = [used[f"total{resource}Used"] for resource in ("Instances", "Cores", "RAM")]
    assert found == [len(flavors), sum(one["vcpus"] for one in flavors), sum(one["ram"] for one in flavors)]


def _lasting(row: dict[str, Any]) -> dict[str, Any]:
    """Without the time of the last change: the releases showed the present for a server that never changed."""
    return {key: value for key, value in row.items() if key != "updated"}


def _corrected(row: dict[str, Any]) -> dict[str, Any]:
    """Without what only the releases showed: an attachment's host, and the groups of a server without ports."""
    if "attachments" in row:
        return row | {"attachments": [one | {"host_name": None} for one in row["attachments"]]}
    if row.get("addresses") == {} and "security_groups" in row:
        return row | {"security_groups": None}
    return row


def _key(row: dict[str, Any]) -> str:
    return str(row["id"] if "id" in row else row["keypair"]["name"])


def test_old_servers_are_found_by_their_addresses(old: Opened) -> None:
    server = old.demo.get(f"/servers/{old.expected['made']['off']}")["server"]
    (address,) = [row["addr"] for rows in server["addresses"].values() for row in rows]
    found = old.demo.get(f"/servers?ip=^{address}$")["servers"]
    assert [row["id"] for row in found] == [server["id"]]


def test_members_of_a_server_group_are_still_kept_apart(old: Opened) -> None:
    made, demo = old.expected["made"], old.demo
    server = {"name": "s", "flavorRef": "42", "imageRef": image(demo), "networks": "none"}
    body = {"server": server, "os:scheduler_hints": {"group": made["apart"]}}
    third, fourth = (demo.ok("POST", "/servers", body, status=202)["server"]["id"] for _ in range(2))
    wait_until(
        lambda: {demo.get(f"/servers/{one}")["server"]["status"] for one in (third, fourth)} == {"ACTIVE", "ERROR"}
    )
    servers = [old.admin.get(f"/servers/{one}")["server"] for one in (made["one"], made["two"], third, fourth)]
    hosts = [row["OS-EXT-SRV-ATTR:host"] for row in servers if row["status"] == "ACTIVE"]
    assert len(set(hosts)) == len(hosts) == 3
    delete(demo, third, fourth)


def test_work_is_finished_and_everything_can_be_used_and_deleted(own: Opened) -> None:
    assert_work_is_finished(own)
    made, demo = own.expected["made"], own.demo
    status, _, data = demo.transport.send(
        "GET", f"http://127.0.0.1:8774{IMAGE}/images/{made['uploaded']}/file", {"X-Auth-Token": demo.token}, None
    )
    assert (status, data) == (200, b"image" * 2000)
    act(demo, made["off"], "os-start")
    wait_for_status(demo, made["off"], "ACTIVE")
    demo.ok("DELETE", f"/servers/{made['running']}/os-volume_attachments/{made['disk']}", status=202)
    wait_for_volume_status(demo, made["disk"], "available")
    delete(demo, *(server["id"] for server in demo.get("/servers")["servers"]))
    demo.ok("DELETE", f"/snapshots/{made['snapshot']}", service=VOLUME)
    ports = own.admin.get("/ports", service=NETWORK)["ports"]
    assert [port for port in ports if port["device_owner"].startswith("compute:")] == []


def test_uploads_are_undone_if_their_token_expired_more_than_two_days_ago(tmp_path: Path) -> None:
    with open_release("9cb1806", tmp_path, expired_for=timedelta(days=3)) as old:
        work = old.expected["work"]
        for name in ("shelved", "imaged", "built"):
            wait_for_status(old.demo, work[name], "ACTIVE", 60)
        wait_until(lambda: old.demo.status("GET", f"/images/{work['copy']}", service=IMAGE) == 404, 60)
        act(old.demo, work["shelved"], "shelve")
        wait_for_status(old.demo, work["shelved"], "SHELVED_OFFLOADED", 60)


@pytest.mark.parametrize("release", WITH_ALL_FILES)
def test_a_snapshot_is_restored_and_recordings_are_replayed(release, tmp_path, capsys, cli):
    expected, state = unpack(release, tmp_path), tmp_path / "state"
    with up(state) as cloud:
        assert main(["snapshot", "restore", SNAPSHOT, "--state-dir", str(state)]) == 0
        assert_seen(cloud.login("demo"), expected)
        assert_has_load_balancers(cloud.login("demo"))
        assert main(["calls", "replay", str(tmp_path / "calls.json"), "--state-dir", str(state)]) == 0
    capsys.readouterr()
    assert re.search(r"both runs placed [1-9]\d* of", cli(["replay", str(tmp_path / "scheduling.json")]).out)


@pytest.mark.parametrize("release", WITH_ALL_FILES)
def test_a_backup_is_restored(release, tmp_path):
    expected, state = unpack(release, tmp_path), tmp_path / "restored"
    assert main(["restore", str(tmp_path / "backup"), "--state-dir", str(state)]) == 0
    with up(state) as cloud:
        demo = cloud.login("demo")
        assert_seen(demo, expected)
        act(demo, expected["made"]["off"], "os-start")
        wait_for_status(demo, expected["made"]["off"], "ACTIVE", 60)


@pytest.mark.parametrize("release", release_names())
def test_an_archive_is_small_and_names_no_directory_but_its_temporary_one(release):
    content = (RELEASES / release / "state.tar.xz").read_bytes()
    assert len(content) < 300_000
    paths = re.findall(rb"/(?:home|root|tmp|usr|work)/[\w.-]+", lzma.decompress(content))
    assert [path for path in paths if not re.match(rb"/tmp/(kilonova-|tmp)", path)] == []
