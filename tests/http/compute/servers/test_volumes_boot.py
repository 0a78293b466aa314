"""/os-volumes_boot is an alias of /servers."""

from __future__ import annotations

from kilonova.api.compute.volumes_boot import OPS
from tests.support.compute_client import BASE, COMPUTE, ComputeClient
from tests.support.resources import wait_for_status
from tests.support.waiting import wait_until

PATH = "/os-volumes_boot"


def test_a_server_lives_at_both_addresses(demo: ComputeClient) -> None:
    old = demo.at("2.102")
    image = demo.get("/images")["images"][0]["id"]
    disk = {"uuid": image, "source_type": "image", "destination_type": "volume", "volume_size": 1, "boot_index": 0}
    body = {"name": "aliased", "flavorRef": "42", "networks": "none", "block_device_mapping_v2": [disk]}
    answer = old.request("POST", PATH, {"server": body | {"imageRef": ""}})
    assert answer.status == 202, answer.body
    made = answer.body["server"]["id"]
    assert answer.headers["location"] == f"{BASE}{COMPUTE}/servers/{made}"
    one, same = f"{PATH}/{made}", f"/servers/{made}"

    def becomes(status: str) -> None:
        wait_until(lambda: old.get(same)["server"]["status"] == status)

    becomes("ACTIVE")
    assert old.get(one) == old.get(same)
    assert made in [server["id"] for server in old.get(PATH)["servers"]]
    assert old.get(f"{PATH}/detail") == old.get("/servers/detail")
    old.ok("PUT", one, {"server": {"name": "renamed"}})
    assert old.get(same)["server"]["name"] == "renamed"
    for action, then in ({"os-stop": None}, "SHUTOFF"), ({"os-start": None}, "ACTIVE"):
        old.ok("POST", f"{one}/action", action, status=202)
        becomes(then)
    old.ok("POST", f"{one}/action", {"reboot": {"type": "HARD"}}, status=202)
    actions = old.get(f"{same}/os-instance-actions")["instanceActions"]
    assert [action["action"] for action in actions] == ["reboot", "start", "stop", "create"]
    resize: dict[str, object] = {"resize": {"flavorRef": "84"}}
    for asked, before in (
        (resize, "ACTIVE"), ({"revertResize": None}, "VERIFY_RESIZE"),
        (resize, "ACTIVE"), ({"confirmResize": None}, "VERIFY_RESIZE"), ({"trigger_crash_dump": None}, "ACTIVE"),
    ):  # fmt: skip
        becomes(before)
        old.ok("POST", f"{one}/action", asked)
    assert old.get(same)["server"]["flavor"]["original_name"] == old.get("/flavors/84")["flavor"]["name"]
    old.ok("DELETE", one, status=204)
    wait_until(lambda: old.status("GET", same) == 404)


def test_the_address_is_gone_after_2_102(demo: ComputeClient) -> None:
    assert len(OPS) >= 9
    for op in OPS:
        body = {op.action: None} if op.action else {} if op.method in ("POST", "PUT") else None
        demo.at("2.103").refused(404, op.method, op.path.replace("{id}", "1"), body)


def test_an_image_is_created_at_the_old_address(demo: ComputeClient, server: dict[str, object]) -> None:
    made = demo.at("2.45").ok("POST", f"{PATH}/{server['id']}/action", {"createImage": {"name": "aliased"}})
    image = f"/images/{made['image_id']}"
    wait_until(lambda: demo.get(image)["image"]["status"] == "ACTIVE")
    demo.ok("DELETE", image)


def test_a_server_is_rebuilt_at_the_old_address(demo, server):
    rebuild = {"rebuild": {"imageRef": server["image"]["id"], "name": "rebuilt"}}
    answer = demo.at("2.102").ok("POST", f"{PATH}/{server['id']}/action", rebuild, status=202)
    assert answer["server"]["id"] == server["id"]
    assert wait_for_status(demo, server, "ACTIVE")["name"] == "rebuilt"
    actions = demo.get(f"/servers/{server['id']}/os-instance-actions")["instanceActions"]
    assert [action["action"] for action in actions] == ["rebuild", "create"]
