"""Private volume types, retyping, quotas and encryption of types, in the embedded volume service and in Cinder."""

import pytest

from kilonova.core import ids
from tests.contract.clients.cases import ABSENT, fields
from tests.support.waiting import wait_until

PUBLIC = "os-volume-type-access:is_public"


@pytest.fixture
def admin(cloud):
    return cloud.rest("cinder", cloud.admin)


@pytest.fixture
def own(cloud):
    return cloud.rest("cinder", cloud.member)


@pytest.fixture
def new_type(admin, undo):
    def create(**values):
        made = admin.call("POST", "/types", json={"volume_type": {"name": ids.new_hex()} | values})["volume_type"]
        undo(admin.request, "DELETE", f"/types/{made['id']}")
        return made

    return create


@pytest.fixture
def new_volume(own, undo):
    """Creates a volume of the member, and returns its path."""

    def remove(path):
        own.call("DELETE", path)
        wait_until(lambda: own.request("GET", path).status == 404)

    def create(hints=None, **values):
        body = {"volume": {"size": 1} | values} | ({"OS-SCH-HNT:scheduler_hints": hints} if hints else {})
        path = "/volumes/" + own.call("POST", "/volumes", json=body)["volume"]["id"]
        undo(remove, path)
        wait_for(own, path, status="available")
        return path

    return create


def wait_for(client, path, **values):
    return wait_until(lambda: (volume := client.get(path)["volume"]).items() >= values.items() and volume)


def act(client, path, action, **values):
    return client.request("POST", f"{path}/action", json={action: values}).status


def try_volume(client, **values):
    return client.request("POST", "/volumes", json={"volume": {"size": 1} | values}).status


def list_types(client, query=""):
    return {row["id"] for row in client.get(f"/types{query}")["volume_types"]}


def test_a_private_type_serves_the_projects_on_its_access_list(cloud, admin, own, new_type, new_volume):
    kind, project = new_type(**{PUBLIC: False})["id"], cloud.member.project_id
    path, other = f"/types/{kind}", cloud.rest("cinder", cloud.other)
    assert (own.request("GET", path).status, try_volume(own, volume_type=kind)) == (404, 404)
    assert [act(admin, path, "addProjectAccess", project=project) for _ in range(2)] == [202, 409]
    assert admin.get(f"{path}/os-volume-type-access") == {
        "volume_type_access": [{"volume_type_id": kind, "project_id": project}]
    }
    assert (kind in list_types(own), kind in list_types(other)) == (True, False)
    assert [kind in list_types(admin, f"?is_public={word}") for word in ("None", "false", "true")] == [
        True,
        True,
        False,
    ]
    new_volume(volume_type=kind)
    assert try_volume(other, volume_type=kind) == 404
    assert [act(admin, path, "removeProjectAccess", project=project) for _ in range(2)] == [202, 404]
    assert try_volume(own, volume_type=kind) == 404


def test_a_public_type_has_no_access_list(cloud, admin, new_type):
    path = f"/types/{new_type()['id']}"
    assert act(admin, path, "addProjectAccess", project=cloud.member.project_id) == 400
    assert admin.request("GET", f"{path}/os-volume-type-access").status == 404


def test_a_volume_changes_its_type(own, new_type, new_volume):
    kind = new_type(extra_specs={"multiattach": "<is> True"})["name"]
    path = new_volume()
    assert act(own, path, "os-retype", new_type=ABSENT) == 404
    assert act(own, path, "os-retype", new_type=kind, migration_policy="soon") == 400
    assert act(own, path, "os-retype", new_type=kind, migration_policy="never") == 202
    assert wait_for(own, path, volume_type=kind, status="available")["multiattach"] is True
    assert act(own, path, "os-retype", new_type=kind) == 400


def test_a_type_has_quotas_of_its_own(cloud, admin, own, new_type, new_volume):
    kind, quotas = new_type()["name"], f"/os-quota-sets/{cloud.member.project_id}"
    limits = {f"volumes_{kind}": 1, f"gigabytes_{kind}": 2, f"snapshots_{kind}": 0}
    fields(own.get(quotas)["quota_set"], dict.fromkeys(limits, -1))
    fields(admin.call("PUT", quotas, json={"quota_set": limits})["quota_set"], limits)
    for bad in ({"volumes_none": 1}, {f"volumes_{kind}": -2}):
        assert admin.request("PUT", quotas, json={"quota_set": bad}).status == 400
    path = new_volume(volume_type=kind)
    fields(own.get(f"{quotas}?usage=true")["quota_set"][f"gigabytes_{kind}"], {"limit": 2, "in_use": 1})
    assert try_volume(own, volume_type=kind) == 413
    assert act(own, path, "os-extend", new_size=3) == 413
    assert own.request("POST", "/snapshots", json={"snapshot": {"volume_id": path.rpartition("/")[2]}}).status == 413
    assert act(own, new_volume(), "os-retype", new_type=kind) == 413


def test_the_encryption_of_an_unused_type_is_stored(admin, new_type):
    path = f"/types/{new_type()['id']}/encryption"
    settings = {"provider": "luks", "control_location": "front-end", "cipher": "aes-xts-plain64", "key_size": 256}
    assert [admin.request("POST", path, json={"encryption": settings}).status for _ in range(2)] == [200, 400]
    one = f"{path}/{admin.get(path)['encryption_id']}"
    assert admin.call("PUT", one, json={"encryption": {"key_size": 512}}) == {"encryption": {"key_size": 512}}
    fields(admin.get(path), settings | {"key_size": 512, "deleted": False, "created_at": str})
    assert [admin.request("DELETE", one).status for _ in range(2)] == [202, 404]
    assert admin.get(path) == {}


def test_a_host_outside_the_cloud_connects_to_a_volume(own, new_volume):
    path, connector = new_volume(), {"host": "outside", "ip": "192.0.2.1", "initiator": "iqn.1993-08.org.debian:01:a"}
    info = own.call("POST", f"{path}/action", json={"os-initialize_connection": {"connector": connector}})
    fields(info["connection_info"], {"driver_volume_type": str, "data": dict})
    assert info["connection_info"]["data"]["access_mode"] == "rw"
    assert act(own, path, "os-attach", host_name="outside", mountpoint="auto") == 202
    (attachment,) = wait_for(own, path, status="in-use")["attachments"]
    assert act(own, path, "os-terminate_connection", connector=connector) == 202
    assert act(own, path, "os-detach", attachment_id=attachment["attachment_id"]) == 202
    wait_for(own, path, status="available")


def test_scheduler_hints_are_checked(own, new_volume):
    new_volume({"same_host": [new_volume().rpartition("/")[2]], "local_to_instance": ABSENT, "colour": "red"})
    for hints in ({"same_host": "x"}, {"different_host": [1]}, {"local_to_instance": "x"}, {"query": 1}):
        body = {"volume": {"size": 1}, "OS-SCH-HNT:scheduler_hints": hints}
        assert own.request("POST", "/volumes", json=body).status == 400, hints
