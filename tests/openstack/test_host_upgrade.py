"""Hosts of release cd224b9 are upgraded while their guests run, first without any new library or option."""

from contextlib import contextmanager
from hashlib import sha1
from xml.etree import ElementTree as ET

import pytest

from kilonova.core.releases import OLDEST_AGENT_RELEASE
from tests.openstack import ceph
from tests.openstack.access import ETC, HOSTS, agents_with, control, other_host, restart_agent, virsh, wait_long
from tests.openstack.leftovers import assert_no_leftovers
from tests.openstack.project import BOOT_ID, MICRO, MIGRATE
from tools.released import export

pytestmark = pytest.mark.ceph
STATE = "/var/lib/kilonova-compute"
NEW_LIBRARIES = ("os_vif", "castellan", "cursive", "rados", "rbd")
NOVA = {"": "http://openstack.org/xmlns/libvirt/nova/1.1"}


@contextmanager
def running_from(host, path):
    """Let a host's agent import from another PYTHONPATH."""
    command = ETC.parent / f"commands/kn-agent{host[-1]}"
    before = command.read_text()
    variables = f"PYTHONPATH={path}\0SSL_CERT_FILE={ETC}/ca.pem"  # cd224b9 ignores `cafile` when it authenticates
    command.write_text(before.replace(f"PYTHONPATH={ETC.parent}/checkout", variables))
    try:
        restart_agent(host)
        yield
    finally:
        command.write_text(before)
        restart_agent(host)


@pytest.fixture(scope="module")
def release():
    """Its agent poses as a supported one, because the control plane gives no server to an older one."""
    folder = export("cd224b9", ETC.parent / "cd224b9")
    file, claim = folder / "kilonova/agent/inventory.py", f'stats={{"kilonova_release": "{OLDEST_AGENT_RELEASE}", '
    file.write_text(file.read_text().replace("stats={", claim))
    return folder


@pytest.fixture(scope="module")
def without_extras():
    (folder := ETC.parent / "without-extras").mkdir(exist_ok=True)
    (folder / "sitecustomize.py").write_text(f"import sys\nsys.modules.update(dict.fromkeys({NEW_LIBRARIES}))\n")
    return f"{folder}:{ETC.parent}/checkout"


def list_nodes(project):
    return {
        row["hypervisor_hostname"]: row["id"] for row in project.admin.compute.get("/os-hypervisors")["hypervisors"]
    }


def read_xml(server):
    return ET.fromstring(virsh(server.host, "dumpxml", server.id))


def get_backing_name(server):
    return read_xml(server).find("devices/disk/backingStore/source").get("file").rpartition("/")[2]


def test_a_guest_of_the_last_release_runs_on_and_can_do_everything(project, release, without_extras):
    nodes, flavor = list_nodes(project), project.new_flavor({"hw:tpm_version": "2.0"})
    for host in HOSTS:
        control(
            "on",
            host,
            "rm",
            "-rf",
            f"{STATE}/compute_id",
            f"{STATE}/instances/_base",
            f"{STATE}/instances/_base_records",
        )
    tpm = "[libvirt]\nswtpm_enabled = true"
    with agents_with(tpm):
        with running_from("host1", release), running_from("host2", release):
            server = project.boot(flavorRef=flavor)
            checksum, boot_id, first = server.fill(), server.run(BOOT_ID), server.host
            assert (read_xml(server).findtext("name"), get_backing_name(server)) == (f"kn-{server.id}", project.tiny)
        with running_from("host1", without_extras), running_from("host2", without_extras):
            assert (
                list_nodes(project)
                == nodes
                == {host: control("on", host, "cat", f"{STATE}/compute_id") for host in HOSTS}
            )
            wait_long(lambda: server.show()["image"]["properties"].get("hw_machine_type") == "pc")
            volume = project.new_volume()
            data = server.fill(server.attach(volume))
            server.act("os-migrateLive", MIGRATE, user=project.admin)
            assert (server.host, server.run(BOOT_ID), server.checksum()) == (other_host(first), boot_id, checksum)
            server.act("reboot", {"type": "HARD"})
            assert read_xml(server.booted()).findtext("name") == server.domain

        with agents_with(f"{ceph.OPTIONS}hw_machine_type = x86_64=q35"):
            server.act("reboot", {"type": "HARD"})
            server.booted().act("os-migrateLive", MIGRATE, user=project.admin)
            server.act("migrate", then="VERIFY_RESIZE", user=project.admin)
            server.booted("VERIFY_RESIZE").act("confirmResize")
            server.snapshot()
            xml = read_xml(server)
            assert (server.checksum(), server.checksum(server.disk_of(volume))) == (checksum, data)
            assert (ceph.list_disks(server), get_backing_name(server)) == ([], project.tiny)
            assert "i440fx" in xml.find("os/type").get("machine")
            assert xml.find("devices/tpm/backend") is not None
            assert xml.find("devices/tpm/backend/encryption") is None
            assert_no_leftovers(project)


def test_a_new_guest_looks_like_novas_and_can_move_to_and_from_the_last_release(project, release):
    server = project.boot(name="<web> & grüße")
    checksum, boot_id, xml, first = server.fill(), server.run(BOOT_ID), read_xml(server), server.host
    instance = xml.find("metadata").find("instance", NOVA)
    (port,) = project.member.network.get(f"/ports?device_id={server.id}")["ports"]
    assert xml.findtext("name") == server.domain
    assert get_backing_name(server) == sha1(project.tiny.encode()).hexdigest()
    assert instance.findtext("name", namespaces=NOVA) == "<web> & grüße"
    assert instance.find("flavor", NOVA).attrib == {"name": "m1.nano", "id": "42"}
    assert instance.find("root", NOVA).attrib == {"type": "image", "uuid": project.tiny}
    assert instance.findtext(f"owner/project[@uuid='{project.id}']", namespaces=NOVA).startswith("test-")
    assert (
        instance.find(f"ports/port[@uuid='{port['id']}']/ip", NOVA).get("address") == port["fixed_ips"][0]["ip_address"]
    )

    with running_from(other_host(first), release):
        for host in (other_host(first), first):
            server.act("os-migrateLive", MIGRATE, user=project.admin)
            assert (server.host, server.run(BOOT_ID), server.checksum()) == (host, boot_id, checksum)
        server.act("resize", {"flavorRef": MICRO}, then="VERIFY_RESIZE")
        server.booted("VERIFY_RESIZE").act("confirmResize")
        assert (server.host, server.checksum()) == (other_host(first), checksum)
