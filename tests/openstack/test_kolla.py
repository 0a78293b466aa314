"""Guests in the variant kolla of the test cloud: see setup/kolla.sh. host1 plugs ports with hybrid bridges."""

import os
import re
import ssl
import struct
from urllib.parse import parse_qs, urlsplit

import pytest
from websockets.sync.client import connect

from tests.openstack import ceph
from tests.openstack.access import ETC, HOSTS, agents_with, control, other_host, virsh, wait_long
from tests.openstack.leftovers import assert_no_leftovers
from tests.openstack.project import BOOT_ID, MICRO, MIGRATE, Server

pytestmark = [
    pytest.mark.kolla,
    pytest.mark.skipif(
        os.environ.get("KILONOVA_TEST_VARIANT") != "kolla", reason="This needs another cloud: make openstack-kolla"
    ),
]

INSTANCES = "/var/lib/kilonova-compute/instances"


@pytest.fixture(autouse=True)
def no_bridge_is_left():
    """Comes before `project`, so that it looks after the servers have been deleted."""
    yield
    assert [list_plumbing(host) for host in HOSTS] == [set(), set()]


def list_plumbing(host):
    """The links, bridges and records that a host has for ports, besides taps."""
    text = control("on", host, "sh", "-c", f"ls /sys/class/net; ovs-vsctl show; ls {INSTANCES}/_ports/* || true")
    return set(re.findall(r"\b(?:qbr|qvb|qvo|tbr-|tpi-|tpt-|spi-|spt-)[-0-9a-f]+|tap\S+\.json", text))


def hybrid(*ports):
    return {name.format(port[:11]) for port in ports for name in ("qbr{}", "qvb{}", "qvo{}", "tap{}.json")}


def boot_on(project, host, **fields):
    """Boot a server on a host, by disabling the other one meanwhile."""
    compute = project.admin.compute
    services = compute.get("/os-services?binary=nova-compute")["services"]
    (other,) = (f"/os-services/{service['id']}" for service in services if service["host"] != host)
    compute.put(other, {"status": "disabled"})
    try:
        server = project.create(**fields).becomes("ACTIVE")
    finally:
        compute.put(other, {"status": "enabled"})
    return server.booted()


def ports_of(server):
    return [port["id"] for port in server.project.member.network.get(f"/ports?device_id={server.id}")["ports"]]


def test_a_hybrid_port_has_metadata_security_groups_and_survives_the_agent(project):
    server, neutron = boot_on(project, "host1"), project.member.network
    (port,) = ports_of(server)
    assert server.id in server.run("wget -qO- http://169.254.169.254/openstack/latest/meta_data.json")
    assert list_plumbing("host1") == hybrid(port)
    assert f"--physdev-in tap{port[:11]}" in control("on", "host1", "iptables-save")

    neighbour, groups = boot_on(project, "host2"), neutron.get(f"/ports/{port}")["port"]["security_groups"]
    ping = f"ping -c1 -W2 {server.show()['addresses']['private'][0]['addr']} >/dev/null && echo yes || echo no"
    assert neighbour.run(ping) == "yes"
    neutron.put(f"/ports/{port}", {"port": {"security_groups": []}})
    wait_long(lambda: neighbour.run(ping) == "no")
    neutron.put(f"/ports/{port}", {"port": {"security_groups": groups}})

    body = {"interfaceAttachment": {"net_id": project.network}}
    added = project.member.compute.post(f"{server.path}/os-interface", body)["interfaceAttachment"]
    wait_long(lambda: added["mac_addr"] in server.run("cat /sys/class/net/*/address"))
    assert list_plumbing("host1") == hybrid(port, added["port_id"])
    control("signal", "KILL", "kn-agent1")
    control("stop", "kn-agent1")
    control("start", "kn-agent1")
    project.member.compute.delete(f"{server.path}/os-interface/{added['port_id']}")
    wait_long(lambda: list_plumbing("host1") == hybrid(port))
    assert added["mac_addr"] not in server.run("cat /sys/class/net/*/address")


def test_a_guest_moves_between_bindings_without_root(project):
    server = boot_on(project, "host1")
    (port,), boot_id, checksum = ports_of(server), server.run(BOOT_ID), server.fill()
    assert control("on", "host1", "ps", "-o", "user=", "-C", "kilonova") == "kilonova"
    for host, plumbing in (("host2", set()), ("host1", hybrid(port))):
        server.act("os-migrateLive", MIGRATE, user=project.admin)
        assert (server.host, server.run(BOOT_ID), server.checksum()) == (host, boot_id, checksum)
        wait_long(lambda: list_plumbing("host1") == plumbing)  # noqa: B023
    server.act("resize", {"flavorRef": MICRO}, then="VERIFY_RESIZE")
    assert (server.booted("VERIFY_RESIZE").host, server.checksum()) == ("host2", checksum)
    server.act("revertResize")
    assert (server.booted().host, server.checksum()) == ("host1", checksum)
    assert_no_leftovers(project)
    image = server.snapshot()
    server.delete()
    assert project.boot(imageRef=image).checksum() == checksum


def test_files_that_only_root_or_qemu_may_read_move_too(project):
    """These are the TPM's state, and a console log that virtlogd has rotated."""
    server = boot_on(project, "host1", flavorRef=project.new_flavor({"hw:tpm_version": "2.0"}))
    state, log = f"/var/lib/libvirt/swtpm/{server.id}/tpm2", f"{INSTANCES}/{server.id}/console.log"
    rotate = f"echo rotated | install -m 600 /dev/stdin {log}.0"
    control("on", "host1", "sh", "-c", f"echo kept | install -m 600 -o tss /dev/stdin {state}/mark; {rotate}")
    assert server.console().startswith("rotated")
    control("on", "host1", "sh", "-c", rotate)
    server.act("resize", {"flavorRef": project.new_flavor({"hw:tpm_version": "2.0"})}, then="VERIFY_RESIZE")
    server.act("confirmResize")
    assert control("on", "host2", "cat", f"{state}/mark", f"{log}.0").split() == ["kept", "rotated"]
    server.delete()
    for host in HOSTS:
        wait_long(lambda: server.id not in control("on", host, "ls", "/var/lib/libvirt/swtpm"))  # noqa: B023


def test_the_key_of_a_tpm_reaches_the_destination_of_a_live_migration(project):
    """The source's agent logs in to the destination's libvirt for that."""
    server = project.boot(flavorRef=project.new_flavor({"hw:tpm_version": "2.0", "hw:tpm_secret_security": "host"}))
    source = server.host
    server.act("os-migrateLive", MIGRATE, user=project.admin)
    assert ["vtpm" in virsh(host, "secret-list") for host in (source, other_host(source))] == [False, True]
    server.act("reboot", {"type": "HARD"}, user=project.admin)
    assert server.booted().host == other_host(source)


def test_disks_in_ceph_move_without_root(project):
    with agents_with(ceph.OPTIONS):
        server = project.boot(config_drive=True)
        checksum, root = server.fill(), ceph.get_root_id(server)
        server.act("os-migrateLive", MIGRATE, user=project.admin)
        server.act("resize", {"flavorRef": MICRO}, then="VERIFY_RESIZE")
        server.act("confirmResize")
        assert (server.booted().checksum(), ceph.get_root_id(server)) == (checksum, root)
        server.delete()
        assert_no_leftovers(project)


def test_a_guest_with_uefi_variables_and_a_volume_migrates_live(project):
    """Only QEMU's user may read the variables, and os-brick needs its helper to describe the host to Cinder."""
    flavor, volume = project.new_flavor({"os:secure_boot": "required"}), project.new_volume()
    server = project.create(flavorRef=flavor, networks="none").becomes("ACTIVE")
    project.member.compute.post(f"{server.path}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}})
    project.await_volume(volume, status="in-use")
    destination = other_host(server.host)
    server.act("os-migrateLive", MIGRATE, user=project.admin)
    assert volume in virsh(destination, "domblklist", server.domain)
    assert "nvram.fd" in control("on", destination, "ls", f"{INSTANCES}/{server.id}")


def test_a_trunk_gets_its_bridge_and_subport_at_each_start(project):
    """Neutron supports trunks only with the openvswitch firewall, which host2 has."""
    neutron, parent, child = project.member.network, project.new_port(), project.new_port()
    subports = [{"port_id": child, "segmentation_type": "vlan", "segmentation_id": 7}]
    trunk = neutron.create("trunk", port_id=parent, sub_ports=subports)["id"]

    def is_active():
        status = neutron.get(f"/ports/{child}")["port"]["status"]
        return status == "ACTIVE" and f"spt-{child[:11]}" in list_plumbing("host2")

    try:
        server = boot_on(project, "host2", networks=[{"port": parent}])
        assert control("on", "host2", "ovs-vsctl", "port-to-br", f"tap{parent[:11]}") == f"tbr-{trunk[:10]}"
        wait_long(is_active, explain=lambda: list_plumbing("host2"))
        server.act("reboot", {"type": "HARD"})
        assert server.booted().run("echo reached") == "reached"
        wait_long(is_active, explain=lambda: list_plumbing("host2"))
        server.delete()
        wait_long(lambda: not list_plumbing("host2"), explain=lambda: list_plumbing("host2"))
    finally:
        for row in project.member.compute.get("/servers")["servers"]:
            Server(project, row["id"]).delete()
        wait_long(lambda: neutron.send("DELETE", f"/trunks/{trunk}").ok)
        neutron.delete(f"/ports/{child}")  # Neutron has bound it, and leaves it bound
        project.ports.remove(child)


def test_a_console_is_encrypted_on_both_sides_and_libvirt_asks_for_a_password(project):
    server = project.create(networks="none").becomes("ACTIVE")
    body = {"remote_console": {"protocol": "vnc", "type": "novnc"}}
    url = urlsplit(project.member.compute.post(f"{server.path}/remote-consoles", body)["remote_console"]["url"])
    assert "vencrypt" in virsh(server.host, "qemu-monitor-command", server.domain, "--hmp", "info vnc")
    tls = ssl.create_default_context(cafile=ETC / "ca.pem")
    with connect(f"wss://{url.netloc}/{parse_qs(url.query)['path'][0]}", ssl=tls, proxy=None) as console:
        for offer, answer in ((b"RFB 003.008\n", b"RFB 003.008\n"), (b"\1\1", b"\1"), (bytes(4), b"\1")):
            assert console.recv(timeout=60) == offer
            console.send(answer)
        assert min(struct.unpack("!HH", console.recv(timeout=60)[:4])) >= 400  # the size of the screen

    wrong = "sed /^password/s/$/x/ /etc/libvirt/auth.conf >/run/wrong; export LIBVIRT_AUTH_FILE=/run/wrong"
    login = "virsh -c qemu+tcp://localhost/system uri 2>&1 || true"
    assert "authentication failed" in control("on", server.host, "sh", "-c", f"{wrong}; {login}")
