"""What holds across both sides, beside Nova's fake driver. Flavor 84 is for Kilonova, and 42 for Nova."""

import hashlib
import hmac
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests

from tests.openstack.access import ETC, User, control, wait_long
from tests.takeover.deployment import KILONOVA, SPARE_PORTS, sql
from tests.takeover.fake_servers import FakeCloud
from tests.takeover.gradual import fake_hosts
from tests.takeover.gradual.shared_cloud import SharedCloud

FLAVORS = {"kilonova": "84", "nova": "42"}
OURS, SPARE = "sim-0001", "sim-0003"
PRIVATE = f"http://controller:{SPARE_PORTS[0]}/v2.1"


@pytest.fixture(scope="module")
def shared():
    if os.environ.get("KILONOVA_TEST_COMPUTE") != "nova":
        pytest.skip("This needs Nova with its fake driver: make handover-rules")
    let_nova_accept_neutrons_events()
    hosts, cloud = fake_hosts.start(3), SharedCloud(fake_hosts=True, options="new_servers = kilonova flavor=84")
    cloud.share(hosts)
    cloud.hand_to("kilonova", OURS)
    return cloud


@pytest.fixture
def api(shared):
    """The cloud as its users see it, without servers."""
    cloud = FakeCloud()
    cloud.project = cloud.admin.identity.get("/projects?name=demo")["projects"][0]["id"]
    set_quota(cloud, -1)
    yield cloud
    for server in cloud.compute.get("/servers")["servers"]:
        cloud.compute.delete(f"/servers/{server['id']}")
    wait_long(lambda: not cloud.compute.get("/servers")["servers"])
    shared.hand_to("nova", SPARE)
    assert "Conflict" not in shared.show_status()


def let_nova_accept_neutrons_events():
    """Nova does not find the servers of other projects for a user who has only the role `service`."""
    identity = User("admin", "admin").identity
    names = {"projects": "service", "users": "neutron", "roles": "admin"}
    path = "".join(f"/{kind}/{identity.get(f'/{kind}?name={name}')[kind][0]['id']}" for kind, name in names.items())
    assert identity.send("PUT", path).status_code == 204


def set_quota(api, limit):
    api.compute.put(f"/os-quota-sets/{api.project}", {"quota_set": {"instances": limit, "cores": -1, "ram": -1}})


def create_on_both(api):
    return [api.create(side, flavorRef=flavor) for side, flavor in FLAVORS.items()]


def get_host(api, server):
    return api.show(server)["OS-EXT-SRV-ATTR:host"]


def read_metadata(api, server):
    signature = hmac.new(os.environ["OS_PASSWORD"].encode(), server.encode(), hashlib.sha256).hexdigest()
    headers = {"X-Instance-ID": server, "X-Instance-ID-Signature": signature, "X-Tenant-ID": api.project}
    return requests.get("http://controller:8775/openstack/latest/meta_data.json", headers=headers, timeout=60).json()


def list_ports(api, server):
    return [port["id"] for port in api.admin.network.get(f"/ports?device_id={server}")["ports"]]


def list_kept_events():
    return sql("SELECT event FROM shared_api.nova_events")


def manage(*words):
    program = ETC.parent / "nova-venv/bin/nova-manage"
    return subprocess.run([program, "--config-file", ETC / "nova.conf", *words], capture_output=True).returncode


def test_concurrent_requests_for_both_sides_get_exactly_the_quota(api):
    set_quota(api, 5)

    def create(flavor):
        server = {"name": "racing", "flavorRef": flavor, "imageRef": api.image, "networks": "none"}
        return User("demo", "demo").compute.send("POST", "/servers", {"server": server}).status_code

    with ThreadPoolExecutor(8) as pool:
        assert sorted(pool.map(create, [*FLAVORS.values()] * 4)) == [202] * 5 + [403] * 3
    servers = api.compute.get("/servers")["servers"]
    assert len(servers) == 5
    assert api.compute.get("/limits")["limits"]["absolute"]["totalInstancesUsed"] == 5
    for server in servers:
        api.becomes(server["id"], "ACTIVE")
    usage = api.compute.get(f"/os-simple-tenant-usage/{api.project}")["tenant_usage"]["server_usages"]
    assert {row["id"] for row in servers} <= {row["instance_id"] for row in usage}


def test_the_policies_of_groups_come_before_the_rule_for_new_servers(api):
    def create_group(policy):
        body = {"server_group": {"name": policy, "policy": policy}}
        return {"group": api.compute.post("/os-server-groups", body)["server_group"]["id"]}

    for flavors in (["84", "42"], ["42", "84"]):
        together = create_group("affinity")
        assert len({get_host(api, api.create("near", hints=together, flavorRef=flavor)) for flavor in flavors}) == 1
    apart = create_group("anti-affinity")
    assert len({get_host(api, api.create("apart", hints=apart, flavorRef="84")) for _ in range(3)}) == 3
    api.create("too many", "ERROR", hints=apart, flavorRef="84")
    assert len(api.compute.get(f"/os-server-groups/{apart['group']}")["server_group"]["members"]) == 4


def test_neutrons_events_reach_both_sides_also_during_a_handover(api, shared):
    servers = [api.create(host, host=host) for host in (OURS, "sim-0002", SPARE)]
    words = [*KILONOVA, *map(str, shared.list_words("kilonova", SPARE))]
    with subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as command:
        next(line for line in command.stderr if "the end of nova-compute" in line)
        for server in servers:
            api.admin.network.delete(f"/ports/{list_ports(api, server)[0]}")
        command.stderr.read()
    assert command.returncode == 0
    wait_long(lambda: not any(row["addresses"] for row in api.compute.get("/servers/detail")["servers"]), seconds=30)


def test_kilonovas_side_works_and_novas_can_be_read_while_novas_apis_are_down(api, shared):
    ours, novas = create_on_both(api)
    assert [read_metadata(api, server)["name"] for server in (ours, novas)] == list(FLAVORS)
    control("stop", "private-api", "private-metadata")
    try:
        api.act(ours, {"reboot": {"type": "HARD"}}, "ACTIVE")
        api.create("another", flavorRef="84")
        assert (api.show(novas)["status"], read_metadata(api, novas)["uuid"]) == ("ACTIVE", novas)
        assert "Problem: Nova's API" in shared.show_status()
        response = api.compute.send("DELETE", f"/servers/{novas}")
        assert (response.status_code, "Retry-After" in response.headers) == (503, True)
        api.admin.network.put(port := f"/ports/{list_ports(api, novas)[0]}", {"port": {"name": "one more event"}})
        api.admin.network.delete(port)
        wait_long(lambda: "network-vif-deleted" in str(list_kept_events()))
    finally:
        control("start", "private-api", "private-metadata")
    wait_long(lambda: not list_kept_events(), explain=list_kept_events)
    wait_long(lambda: api.show(novas)["addresses"] == {}, explain=lambda: api.compute.get(f"{PRIVATE}/servers/{novas}"))


def test_what_novas_administrators_do_is_repaired_or_reported(api, shared):
    deleted, reset = (api.create(name, host=SPARE) for name in ("deleted", "reset"))
    shared.hand_to("kilonova", SPARE)
    born = api.create("born", host=SPARE)
    api.compute.delete(f"/servers/{deleted}")
    wait_long(lambda: api.compute.lacks(f"/servers/{deleted}"))

    def list_consumers():
        return {row[0] for row in sql("SELECT consumer_id FROM placement.allocations")}

    manage("placement", "audit", "--delete")
    manage("placement", "heal_allocations", "--skip-port-allocations")
    manage("db", "archive_deleted_rows", "--until-complete", "--all-cells")
    assert list_consumers() == {deleted, reset}
    api.compute.post(f"{PRIVATE}/servers/{reset}/action", {"os-resetState": {"state": "error"}})
    assert f"server {reset}: It is Kilonova's, and Nova has changed it" in shared.show_status()
    wait_long(lambda: list_consumers() == {born, reset}, seconds=300, explain=list_consumers)
    assert api.show(reset)["status"] == "ACTIVE"
    assert [row["kind"] for row in shared.hand_to("nova", SPARE, code=1)["obstacles"]] == ["conflict"]
    shared.hand_to("nova", SPARE, "--overwrite")
    assert api.compute.get(f"{PRIVATE}/servers/{reset}")["server"]["status"] == "ACTIVE"
    assert api.compute.lacks(f"{PRIVATE}/servers/{deleted}")


def test_a_volume_and_an_offloaded_server_change_sides(api, shared):
    first, second = (api.create("holder", host=host) for host in (SPARE, "sim-0002"))
    volume = api.admin.volume.create("volume", size=1)["id"]

    def await_volume(status):
        wait_long(lambda: api.admin.volume.get(f"/volumes/{volume}")["volume"]["status"] == status)

    def attach(server):
        await_volume("available")
        return api.compute.send(
            "POST", f"/servers/{server}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}}
        )

    attach(first)
    await_volume("in-use")
    shared.hand_to("kilonova", SPARE)
    api.compute.delete(f"/servers/{first}/os-volume_attachments/{volume}")
    wait_long(lambda: not api.show(first)["os-extended-volumes:volumes_attached"])
    if not (response := attach(second)).ok:
        assert f"to-nova {SPARE} --records-only" in response.text
        shared.hand_to("nova", SPARE, "--records-only")
        attach(second).raise_for_status()
    await_volume("in-use")

    for server in (first, second):
        api.act(server, {"shelve": None}, "SHELVED_OFFLOADED")
    assert api.compute.send("POST", f"/servers/{second}/action", {"unshelve": {"host": OURS}}).status_code == 400
    shared.hand_to("kilonova", "--hostless")
    api.act(second, {"unshelve": {"host": OURS}}, "ACTIVE")
    shared.hand_to("nova", "--hostless")
    api.act(first, {"unshelve": {"host": "sim-0002"}}, "ACTIVE")


def test_a_host_with_50_servers_goes_over_and_back(api, shared):
    for _ in range(5):
        api.create("many", host=SPARE, flavorRef="42", min_count=10)
    wait_long(lambda: not api.compute.get("/servers?status=BUILD")["servers"])
    before = api.compute.get("/servers/detail")["servers"]
    assert [row["status"] for row in before] == ["ACTIVE"] * 50
    for side in ("kilonova", "nova"):
        words, started = [*KILONOVA, *map(str, shared.list_words(side, SPARE))], time.monotonic()
        with subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as command:
            for line in command.stderr:
                print(f"{time.monotonic() - started:5.1f} s  {line}", end="")
        print(f"{time.monotonic() - started:5.1f} s  end")
        assert command.returncode == 0
        assert api.compute.get("/servers/detail")["servers"] == before
