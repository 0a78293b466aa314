"""Two guests, booted once: the ways to log in, what a guest learns about itself, and whom it reaches."""

from __future__ import annotations

import json
import subprocess
from base64 import b64encode
from pathlib import Path

import pytest

from tests.guests.cloud import Guest, GuestCloud, output, wait_long
from tests.guests.outside import GREETING
from tests.support.resources import NETWORK

USER_DATA = b"""#!/bin/sh
mkdir /www; hostname >/www/index.html; httpd -p 8080 -h /www
echo "user data ran on $(hostname)"
"""
METADATA = "http://169.254.169.254/openstack/latest"


@pytest.fixture(scope="module")
def group(cloud: GuestCloud) -> str:
    return cloud.add("security_group", name="closed")


@pytest.fixture(scope="module")
def guests(cloud: GuestCloud, group: str) -> tuple[Guest, Guest]:
    values = {"user_data": b64encode(USER_DATA).decode(), "metadata": {"motto": 'say "{hi}", \\'}}
    first = cloud.create("anna", **values)
    second = cloud.create("bert", config_drive=True, security_groups=[{"name": "closed"}], **values)
    return first.booted(), second.booted()


@pytest.fixture
def anna(guests: tuple[Guest, Guest]) -> Guest:
    """Reads the metadata service, and has port 22 open."""
    return guests[0]


@pytest.fixture
def bert(guests: tuple[Guest, Guest]) -> Guest:
    """Has a config drive, no open port and no floating IP."""
    return guests[1]


def test_a_login_by_name_needs_no_floating_ip_and_no_open_port(cloud: GuestCloud, bert: Guest) -> None:
    assert cloud.kilonova("ssh", "bert", "hostname") == "bert"


def test_the_guest_has_the_counterparts_of_scp_and_rsync(anna: Guest) -> None:
    assert "protocol version" in anna.run("/usr/lib/sftp-server </dev/null && rsync --version")


def test_a_floating_ip_answers_on_the_loopback(cloud: GuestCloud, anna: Guest) -> None:
    assert anna.floating_ip.startswith("127.101.")
    assert f"inet {anna.fixed_ip}/" in anna.run("ip address")
    assert anna.floating_ip in cloud.kilonova("status")


def test_a_floating_ip_has_its_true_port_inside(cloud: GuestCloud, anna: Guest) -> None:
    assert cloud.kilonova("inside", *(word for word in anna.ssh("hostname") if not word.startswith("-p"))) == "anna"


def test_another_key_is_refused(anna: Guest, tmp_path: Path) -> None:
    output(["ssh-keygen", "-t", "ed25519", "-N", "", "-f", tmp_path / "key"])
    command = [f"-i{tmp_path}/key" if word.startswith("-i") else word for word in anna.ssh("true")]
    assert "Permission denied" in subprocess.run(command, capture_output=True, text=True).stderr


def test_the_metadata_service_knows_who_asks(anna: Guest) -> None:
    anna.says(f"metadata of {anna.id} from the service")
    anna.says("user data ran on anna")
    found, vendor = anna.run(f"curl -sfw '\\n' {METADATA}/meta_data.json {METADATA}/vendor_data.json").splitlines()
    assert json.loads(found)["meta"] == anna.show()["metadata"]
    assert json.loads(vendor) == {}


def test_a_config_drive_has_metadata_and_user_data(bert: Guest) -> None:
    bert.says(f"metadata of {bert.id} from the drive")
    bert.says("user data ran on bert")


def test_a_group_opens_and_closes_while_guests_run(cloud: GuestCloud, anna: Guest, bert: Guest, group: str) -> None:
    def page() -> str:
        return anna.run(f"curl -s --connect-timeout 1 {bert.fixed_ip}:8080 || echo closed")

    assert page() == "closed"
    rule = cloud.open_port(group, 8080, remote_group_id=anna.port["security_groups"][0])
    wait_long(lambda: page() == "bert")
    cloud.demo.ok("DELETE", f"/security-group-rules/{rule}", service=NETWORK)
    wait_long(lambda: page() == "closed")


def test_a_guest_reaches_the_outside(anna: Guest, outside: str) -> None:
    assert anna.run(f"wget -qO- {outside}") == GREETING


def test_an_attached_interface_gets_its_addresses_and_mtu(cloud: GuestCloud, anna: Guest) -> None:
    network = cloud.add("network", name="second", mtu=1400)
    cloud.add("subnet", network_id=network, ip_version=4, cidr="10.77.0.0/24")
    modes = {"ipv6_address_mode": "slaac", "ipv6_ra_mode": "slaac"}
    subnet = cloud.add("subnet", network_id=network, ip_version=6, cidr="fd77::/64", **modes)
    router = cloud.add("router", name="second")
    cloud.demo.ok("PUT", f"/routers/{router}/add_router_interface", {"subnet_id": subnet}, service=NETWORK)
    assert "eth1" not in anna.run("ip link")

    path = f"/servers/{anna.id}/os-interface"
    attached = cloud.demo.ok("POST", path, {"interfaceAttachment": {"net_id": network}})["interfaceAttachment"]
    anna.says("dhcp eth1")
    wanted = ["mtu 1400", *(f" {fixed['ip_address']}/" for fixed in attached["fixed_ips"])]
    assert len(wanted) == 3
    wait_long(lambda: all(map(anna.run("ip address show eth1").count, wanted)))
    cloud.demo.ok("DELETE", f"{path}/{attached['port_id']}")
    anna.says("removed interface eth1")


def test_the_guest_agent_sets_the_password(anna: Guest) -> None:
    anna.act("changePassword", {"adminPass": "new secret"})
    hashed = anna.run("cut -d: -f2 /etc/shadow")
    assert anna.run(f"mkpasswd -m sha512 -S {hashed.split('$')[2]} 'new secret'") == hashed
