"""Volume types and scheduler hints, where the embedded service differs from Cinder or has more pools."""

from __future__ import annotations

from dataclasses import replace

from tests.http.volumes.conftest import SERVER, VolumeClient

ENCRYPTION = {"encryption": {"provider": "luks", "control_location": "front-end"}}


def make_type(admin: VolumeClient, name: str, **values: object) -> str:
    return str(admin.ok("POST", "/types", {"volume_type": {"name": name, **values}})["volume_type"]["id"])


def test_no_volume_pretends_to_be_encrypted(admin: VolumeClient, demo: VolumeClient) -> None:
    admin.ok("POST", f"/types/{make_type(admin, 'secret')}/encryption", ENCRYPTION)
    status, body = demo.call("POST", "/volumes", {"volume": {"size": 1, "volume_type": "secret"}})
    assert (status, "no key manager" in body["badRequest"]["message"]) == (400, True)
    assert demo.act(demo.make()["id"], "os-retype", new_type="secret") == 400
    used = make_type(admin, "used")
    demo.make(volume_type=used)
    assert admin.call("POST", f"/types/{used}/encryption", ENCRYPTION)[0] == 400


def test_a_retype_needs_access_and_keeps_an_attached_volume_exclusive(admin: VolumeClient, demo: VolumeClient) -> None:
    private = make_type(admin, "private", **{"os-volume-type-access:is_public": False})
    key = demo.make()["id"]
    demo.act(key, "os-attach", instance_uuid=SERVER, mountpoint="/dev/vdb")
    assert [demo.act(key, "os-retype", new_type=name) for name in ("private", "multiattach")] == [404, 400]
    admin.ok("POST", f"/types/{private}/action", {"addProjectAccess": {"project": demo.project}})
    assert demo.act(key, "os-retype", new_type="private") == 202
    assert (demo.show(key)["volume_type"], demo.show(key)["status"]) == ("private", "in-use")


def test_a_type_is_deleted_with_its_access_list(admin: VolumeClient, demo: VolumeClient) -> None:
    private = make_type(admin, "private", **{"os-volume-type-access:is_public": False})
    admin.ok("POST", f"/types/{private}/action", {"addProjectAccess": {"project": demo.project}})
    assert admin.call("DELETE", f"/types/{private}")[0] == 202


def test_the_quota_of_a_type_survives_its_renaming(admin: VolumeClient, demo: VolumeClient) -> None:
    kind = make_type(admin, "old")
    admin.ok("PUT", "/os-quota-class-sets/default", {"quota_class_set": {"gigabytes_old": 1}})
    admin.ok("PUT", f"/types/{kind}", {"volume_type": {"name": "new"}})
    assert demo.ok("GET", f"/os-quota-sets/{demo.project}")["quota_set"]["gigabytes_new"] == 1
    status, body = demo.call("POST", "/volumes", {"volume": {"size": 2, "volume_type": "new"}})
    assert (status, "--volume-type new --gigabytes" in body["overLimit"]["message"]) == (413, True)


def test_scheduler_hints_choose_the_pool(admin: VolumeClient, demo: VolumeClient) -> None:
    def create(**hints: object) -> tuple[int, dict]:
        return demo.call("POST", "/volumes", {"volume": {"size": 1}, "OS-SCH-HNT:scheduler_hints": hints})

    first = demo.make()["id"]
    second = create(different_host=[first])[1]["volume"]["id"]
    third = create(same_host=second)[1]["volume"]["id"]
    pools = [admin.show(key)["os-vol-host-attr:host"] for key in (first, second, third)]
    assert pools[0] != pools[1] == pools[2]
    assert create(different_host=[first, second])[0] == 400
    assert create(same_host=[admin.make()["id"]])[0] == 404


def test_a_replica_is_refused_by_name(demo: VolumeClient) -> None:
    status, body = replace(demo, version="3.0").call(
        "POST", "/volumes", {"volume": {"size": 1, "source_replica": SERVER}}
    )
    assert (status, body["badRequest"]["message"].startswith("source_replica cannot be set")) == (400, True)
