"""Responses that Nova's would differ from after an administrator's action, or for the rows of an old cloud."""

import hashlib

import sqlalchemy as sa

from kilonova.core.server import EC2_ID_PREFIX
from kilonova.db.cell_schema import instances
from kilonova.metadata.network_data import build_network_data
from tests.support.resources import act, delete, wait_for_status


def test_the_host_id_of_an_event_is_that_of_the_project_which_has_acted(admin, demo, server):
    act(admin, server, "os-stop", until="SHUTOFF")
    path = f"/servers/{server['id']}/os-instance-actions"
    for action, client in zip(demo.get(path)["instanceActions"], (admin, demo), strict=True):
        event = admin.at("2.62").get(f"{path}/{action['request_id']}")["instanceAction"]["events"][0]
        assert event["hostId"] == hashlib.sha224((client.project + event["host"]).encode()).hexdigest()


def test_an_imported_server_shows_the_zone_of_its_host_and_no_deleted_group(demo, cell):
    member, body = demo.at("2.100"), {"server_group": {"name": "g", "policy": "affinity"}}
    group = member.ok("POST", "/os-server-groups", body)["server_group"]["id"]
    image = demo.get("/images")["images"][0]["id"]
    request = {"server": {"name": "old", "flavorRef": "42", "imageRef": image, "networks": "none"}}
    uuid = member.ok("POST", "/servers", request | {"os:scheduler_hints": {"group": group}})["server"]["id"]
    wait_for_status(member, uuid, "ACTIVE")
    old = {
        "system_metadata": {EC2_ID_PREFIX + uuid: "1"},
        "availability_zone": "former",
        "image_ref": f"http://g/{image}",
    }
    with cell.write() as connection:
        connection.execute(sa.update(instances).where(instances.c.uuid == uuid).values(old))
    assert member.get(f"/servers/{uuid}")["server"]["scheduler_hints"] == {"group": [group]}
    member.ok("DELETE", f"/os-server-groups/{group}")

    for shown in (member.get(f"/servers/{uuid}")["server"], *member.get("/servers/detail?name=old")["servers"]):
        assert (shown["OS-EXT-AZ:availability_zone"], shown["scheduler_hints"]) == ("nova", {})
        assert shown["image"]["id"] == image
    delete(member, uuid)


def test_network_data_has_the_ipv4_network_of_a_port_first():
    subnets = {str(version): {"id": str(version), "ip_version": version, "enable_dhcp": True} for version in (4, 6)}
    addresses = [{"address": "fd00::1", "subnet_id": "6"}, {"address": "10.0.0.1", "subnet_id": "4"}]
    vif = {"id": "port", "mac": "", "network": {"id": "net"}, "fixed_ips": addresses}
    assert [row["type"] for row in build_network_data([vif], subnets)["networks"]] == ["ipv4_dhcp", "ipv6_dhcp"]
