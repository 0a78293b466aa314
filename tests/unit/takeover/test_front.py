"""What the front forwards to Nova, serves itself and refuses, and how the copy follows."""

from functools import partial
from uuid import uuid4

import pytest

from kilonova.clients.rest import TransportError
from kilonova.operate.settings_check import review_files
from kilonova.takeover.gradual import state
from kilonova.takeover.gradual.following.follower import Follower
from kilonova.takeover.gradual.front import events
from tests.support.waiting import wait_until
from tests.takeover.gradual.offline_cloud import NOVA_URL, open_cloud

OURS, NOVAS = "sim-0001", "sim-0002"


@pytest.fixture
def cloud(tmp_path):
    with open_cloud(tmp_path, "postgresql") as made:
        made.share().hand_to("kilonova", OURS)
        yield made


def fail(*_request):
    raise TransportError("connection refused")


def list_names(cloud):
    return {row["id"]: row["name"] for row in cloud.admin.get("/servers")["servers"]}


def list_forced_down(cloud):
    return {row["host"] for row in cloud.admin.get("/os-services")["services"] if row["forced_down"]}


def rename(cloud, server, name):
    cloud.nova.sql("nova", "UPDATE instances SET display_name = :name WHERE uuid = :id", name=name, id=server)


@pytest.mark.postgresql
def test_each_request_goes_to_the_side_of_its_server_and_lists_have_its_result(cloud):
    admin, ours, novas = cloud.admin, cloud.list_servers(OURS)[0], cloud.list_servers(NOVAS)[0]
    link = f"{NOVA_URL}/v2.1/servers/{novas}"

    def respond(_method, _url, _headers, body):
        rename(cloud, novas, body["server"]["name"])
        return 400, {"name": link, "links": [{"href": link}]}

    cloud.respond = respond
    _, body = admin.call("PUT", f"/servers/{novas}", {"server": {"name": "changed"}})
    assert body == {"name": link, "links": [{"href": f"http://127.0.0.1:8774/compute/v2.1/servers/{novas}"}]}
    admin.at("2.1").ok("PUT", f"/servers/{ours}", {"server": {"name": "ours"}})
    ((_, url, headers, _),) = cloud.forwarded
    assert (url, headers["X-Auth-Token"], headers["OpenStack-API-Version"]) == (link, admin.token, "compute 2.90")
    assert {ours: "ours", novas: "changed"}.items() <= list_names(cloud).items()

    cloud.respond = fail
    assert NOVA_URL not in admin.refused(503, "PUT", f"/servers/{novas}/tags/new")
    assert admin.get(f"/servers/{novas}")["server"]["name"] == "changed"
    admin.ok("PUT", f"/servers/{ours}/tags/new")
    assert admin.status("GET", "/servers", X_Kilonova_Forwarded="true") == 503
    assert admin.transport.send("GET", "http://front/v2.1", {"X-Kilonova-Probe": "true"}, None)[0] == 204


@pytest.mark.postgresql
def test_what_needs_both_sides_is_refused_and_nova_gets_nothing_beyond_the_quota(cloud):
    admin, ours, novas = cloud.admin, cloud.list_servers(OURS)[0], cloud.list_servers(NOVAS)[0]
    for server, body in ((novas, {"host": OURS}), (ours, {"host": NOVAS}), (ours, None)):
        assert "cannot move between" in admin.refused(400, "POST", f"/servers/{server}/action", {"migrate": body})
    service = admin.get(f"/os-services?host={OURS}")["services"][0]["id"]
    assert "Hand it back" in admin.refused(400, "DELETE", f"/os-services/{service}")

    used = admin.get("/limits")["limits"]["absolute"]["totalInstancesUsed"]
    cloud.kilonova.sql("api", "UPDATE quotas SET hard_limit = :n WHERE resource = 'instances'", n=used + 2)
    server = {"name": "new", "flavorRef": "42", "imageRef": ours, "networks": "none"}
    assert "Quota exceeded" in admin.refused(403, "POST", "/servers", {"server": server | {"min_count": 3}})
    assert cloud.forwarded == []
    cloud.respond = lambda *_: (400, {})
    admin.call("POST", "/servers", {"server": server | {"max_count": 5}})
    assert cloud.forwarded.pop()[3]["server"]["max_count"] == 2

    group = admin.get("/os-server-groups")["server_groups"][0]["id"]
    cloud.kilonova.sql("api", "UPDATE instance_group_policy SET rules = '{}'")
    cloud.kilonova.sql("api", "DELETE FROM instance_group_member")
    cloud.kilonova.sql("cell1", f"UPDATE services SET disabled = true WHERE host NOT IN ('{OURS}', '{NOVAS}')")
    apart = {"server": server | {"min_count": 2, "availability_zone": "nova"}, "os:scheduler_hints": {"group": group}}
    assert "one request each" in admin.refused(400, "POST", "/servers", apart)


@pytest.mark.postgresql
def test_events_are_split_by_server_and_lasting_ones_wait_for_novas_api(cloud):
    servers = [cloud.list_servers(NOVAS)[0], str(uuid4())]
    names = ("network-changed", "network-vif-plugged")
    sent = [{"name": name, "server_uuid": server, "tag": "port"} for name, server in zip(names, servers, strict=True)]
    cloud.respond = lambda *request: (
        207,
        {"events": [row | {"code": 422, "status": "failed"} for row in request[3]["events"]]},
    )
    results = cloud.admin.ok("POST", "/os-server-external-events", {"events": sent}, status=207)["events"]
    assert [(row["server_uuid"], row["code"]) for row in results] == [(servers[0], 422), (servers[1], 404)]
    assert cloud.forwarded.pop()[3] == {"events": sent[:1]}

    cloud.respond = fail
    cloud.admin.refused(503, "POST", "/os-server-external-events", {"events": sent[:1]})
    cloud.respond = lambda *_request: (500, {})
    deleted = sent[0] | {"name": "network-vif-deleted"}
    assert cloud.admin.status("POST", "/os-server-external-events", {"events": [deleted]}) == 500
    cloud.forwarded.clear()
    for _ in range(2):
        events.deliver_kept(cloud.sides, cloud.api)
    assert [row[3] for row in cloud.forwarded] == [{"events": [sent[0], deleted]}]


@pytest.mark.postgresql
def test_the_follower_copies_what_nova_changes_on_its_side_only(cloud):
    ours, novas, archived = cloud.list_servers(OURS)[0], *cloud.list_servers(NOVAS)[:2]
    before = list_names(cloud)
    for server in (ours, novas):
        rename(cloud, server, "unmarked")
    cloud.nova.archive(archived)
    cloud.nova.sql("nova_api", "UPDATE flavors SET description = 'new' WHERE flavorid = '1'")
    cloud.nova.sql("nova", "UPDATE services SET forced_down = 1")
    cloud.kilonova.sql("api", "UPDATE nova_leases SET expires_at = '2000-01-01'")
    follower = Follower(cloud.sides, partial(events.deliver_kept, cloud.sides, cloud.api))
    follower.periodic.start()
    try:
        del before[archived]
        wait_until(lambda: list_names(cloud) == before | {novas: "unmarked"})
        wait_until(lambda: cloud.admin.get("/flavors/1")["flavor"]["description"] == "new")
        wait_until(lambda: cloud.admin.at("2.97").status("GET", "/flavors") == 406)
        wait_until(lambda: list_forced_down(cloud) == {NOVAS, "sim-0003"})
        assert not state.take_lease(cloud.sides.cells.api, state.FOLLOWER, "another", 10)
    finally:
        follower.stop()


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("new_servers = kilonova flavor=a project=b", "is not `nova|kilonova"),
        ("new_servers = both", "is not `nova|kilonova"),
        ("nova_api_url = controller:18774", "must be an address"),
        ("nova_metadata_url =", "must be an address"),
        ("new_servers = kilonova project=demo", "looks like a name"),
        ("nova_config_file = /nowhere.conf", "nova_config_file cannot be used"),
        ("host_command = a 'b", "cannot be split"),
    ],
)
def test_a_wrong_option_fails_the_check_of_the_file(tmp_path, line, error):
    (tmp_path / "nova.conf").touch()
    usual = f"nova_config_file = {tmp_path}/nova.conf\nnova_api_url = http://a\nnova_metadata_url = http://b"
    (file := tmp_path / "kilonova.conf").write_text(f"[takeover]\n{usual}\n{line}\n")
    review = review_files([file], ["api"])
    assert error in "".join(review.warnings if "demo" in line else review.errors)
