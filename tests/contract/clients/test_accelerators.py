"""The accelerator client, against Cyborg and against tests/workflows/fake_cyborg.py."""

from collections import Counter

import pytest

from kilonova.clients.accelerators import Binding, DeviceProfileNotFound, HttpAccelerators
from kilonova.clients.rest import RemoteForbidden, RemoteInvalid, RemoteNotFound
from kilonova.core import ids
from tests.contract.clients.cases import ABSENT, covers, fields, refusal
from tests.support.waiting import wait_until

GROUPS = [{"resources:FPGA": "2", "trait:CUSTOM_FAKE_DEVICE": "required"}, {"resources:FPGA": "1"}]


@pytest.fixture
def service(cloud):
    return cloud.clients.accelerators


@pytest.fixture
def profile(cloud, undo):
    name, cyborg = f"contract-{ids.new_uuid()[:8]}", cloud.rest("cyborg", cloud.admin)
    cyborg.call("POST", "/v2/device_profiles", json=[{"name": name, "groups": GROUPS}])
    undo(cyborg.call, "DELETE", f"/v2/device_profiles?value={name}")
    return name


@pytest.fixture
def new_requests(service, profile, undo):
    def create():
        made = service.create_requests(profile)
        for arq in made:
            undo(service.delete_request, arq["uuid"])
        return made

    return create


@pytest.fixture(scope="module")
def server(cloud):
    """A server without a host. Cyborg fails a binding whose event names an unknown server."""
    compute, admin = cloud.compute(cloud.member), cloud.compute(cloud.admin)
    body = {"flavor": {"name": "contract", "vcpus": 1, "ram": 128, "disk": 1_000_000}}
    flavor = admin.call("POST", "/flavors", json=body)["flavor"]["id"]
    image = compute.get("/images?status=ACTIVE")["images"][0]["id"]
    body = {"server": {"name": "contract", "flavorRef": flavor, "imageRef": image, "networks": "none"}}
    made = compute.call("POST", "/servers", json=body, version="2.37")["server"]["id"]
    wait_until(lambda: compute.get(f"/servers/{made}")["server"]["status"] == "ERROR")
    yield made
    compute.call("DELETE", f"/servers/{made}")
    admin.call("DELETE", f"/flavors/{flavor}")


@pytest.fixture
def to_bindings(cloud, server):
    device = cloud.rest("cyborg", cloud.admin).get("/v2/deployables")["deployables"][0]["rp_uuid"]
    return lambda arqs: [Binding(arq["uuid"], "host1", device, server, cloud.member.project_id) for arq in arqs]


def uuids(arqs):
    return {arq["uuid"] for arq in arqs}


@covers(HttpAccelerators, "as_user", "list_device_profiles")
def test_a_member_finds_a_profile_by_its_exact_name(cloud, service, profile):
    member = service.as_user(cloud.member)
    (found,) = member.list_device_profiles(profile)
    fields(found, {"name": profile, "groups": GROUPS})
    for name in (profile[:-1], f"{profile},other"):
        assert member.list_device_profiles(name) == []


@covers(HttpAccelerators, "create_requests", "list_requests", "delete_request")
def test_an_unbound_request_is_created_for_each_device(cloud, service, member, profile, new_requests):
    made = new_requests()
    assert [arq["device_profile_group_id"] for arq in made] == [0, 0, 1]
    listed = [arq for arq in service.list_requests() if arq["device_profile_name"] == profile]
    assert uuids(listed) == uuids(made)
    for arq in made + listed:
        fields(arq, {"state": "Initial", "instance_uuid": None, "attach_handle_type": "", "attach_handle_info": {}})
    assert not uuids(member.list_requests()) & uuids(made)
    assert (service.delete_request(made[0]["uuid"]), cloud.status) == (True, 204)
    assert (service.delete_request(made[0]["uuid"]), cloud.status) == (False, 404)
    assert refusal(cloud, service.create_requests, "absent") == (404, DeviceProfileNotFound)


@covers(HttpAccelerators, "bind", "delete_for_server")
def test_bound_requests_belong_to_the_servers_project(cloud, service, member, other, server, new_requests, to_bindings):
    made = new_requests()
    bindings = to_bindings(made)
    assert (service.bind(bindings), cloud.status) == (None, 202)
    bound = member.list_requests(server)
    assert uuids(bound) == uuids(service.list_requests(server)) == uuids(made)
    for arq in bound:
        fields(arq, {"state": "Bound", "hostname": "host1", "device_rp_uuid": bindings[0].provider})
        fields(arq, {"project_id": cloud.member.project_id, "attach_handle_type": str})
        fields(arq["attach_handle_info"], {"domain": str, "bus": str, "device": str, "function": str})
    assert other.list_requests(server) == service.list_requests(ABSENT) == []

    assert service.delete_request(made[0]["uuid"])
    assert uuids(service.list_requests(server)) == uuids(made[1:])
    for _ in range(2):
        assert (service.delete_for_server(server), cloud.status) == (None, 204)
    assert not uuids(service.list_requests()) & uuids(made)


def test_a_server_with_requests_gets_no_more(cloud, service, new_requests, to_bindings):
    first, *others = to_bindings(new_requests())
    service.bind([first])
    for bindings in ([first], others):
        with pytest.raises(RemoteInvalid, match=r"refused the request: Couldn't apply patch.* already has accelerator"):
            service.bind(bindings)
        assert cloud.status == 400


def test_a_binding_that_fails_keeps_the_requests_before_it(cloud, service, server, new_requests, to_bindings):
    first, second, _ = new_requests()
    assert refusal(cloud, service.bind, to_bindings([first, {"uuid": ABSENT}, second])) == (404, RemoteNotFound)
    assert [(arq["uuid"], arq["state"]) for arq in service.list_requests(server)] == [(first["uuid"], "Bound")]


def test_a_binding_fails_at_the_first_request_without_a_free_device(cloud, service, server, new_requests, to_bindings):
    made = [arq for _ in range(6) for arq in new_requests()]
    with pytest.raises(RemoteNotFound, match=r": AttachHandle not found Matching deployable_id \d+$"):
        service.bind(to_bindings(made))
    assert Counter(arq["state"] for arq in service.list_requests(server)) == {"Bound": 16, "BindFailed": 1}


def test_only_services_bind_and_release(cloud, service, server, new_requests, to_bindings):
    bare, bindings = cloud.without_service_token.accelerators, to_bindings(new_requests())
    assert refusal(cloud, bare.bind, bindings) == (403, RemoteForbidden)
    service.bind(bindings)
    assert refusal(cloud, bare.delete_for_server, server) == (403, RemoteForbidden)
    assert refusal(cloud, bare.delete_request, bindings[0].arq) == (403, RemoteForbidden)
