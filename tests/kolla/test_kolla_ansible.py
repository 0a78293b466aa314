"""kolla-ansible installs the images with the manual's lines. The tests depend on their order, and share a guest."""

import os
import struct
from urllib.parse import parse_qs, urlsplit

import pytest
from websockets.sync.client import connect

from tests.kolla.images import NEW_COLUMN, TABLES
from tests.kolla.installer import (
    GLOBALS,
    await_health,
    inspect_containers,
    kolla,
    list_changed_tasks,
    podman,
    read_start_times,
)
from tests.openstack.access import ETC, control, other_host, output, virsh, wait_long
from tests.openstack.leftovers import assert_no_leftovers
from tests.openstack.project import BOOT_ID, MICRO, MIGRATE, NANO, new_project
from tools.distribution import ROOT

pytestmark = pytest.mark.skipif(
    os.environ.get("KILONOVA_TEST_VARIANT") != "kolla-ansible", reason="This needs another cloud: make test-kolla"
)

DATABASES = {"api": "nova_api", "cell": "nova", "placement": "placement"}
ALWAYS_CHANGED = {
    "service-ks-register : Creating/deleting users for nova",  # sets the password again
    "service-ks-register : Creating/deleting users for placement",
    "placement : Running placement bootstrap container",  # each runs a container that ends at once
    "nova-cell : Get new Libvirt version",
    "nova-cell : Look for kolla_nova_libvirt_start in the nova_libvirt image",
    "nova : Refresh cell cache in nova scheduler",  # sends SIGHUP
}
"""The tasks that report a change in every run, whatever the images contain."""
NOVA_DOMAIN = """<domain type='qemu'><name>instance-of-nova</name><memory>65536</memory><os><type>hvm</type></os>
<metadata><nova:instance xmlns:nova='http://openstack.org/xmlns/libvirt/nova/1.1'/></metadata></domain>"""


def dump(*databases):
    return output("mariadb-dump", f"--defaults-file={ETC}/mariadb.cnf", "--skip-comments", "--databases", *databases)


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    with new_project(tmp_path_factory.mktemp("project")) as made:
        for name, flavor, ram in (("m1.nano", NANO, 128), ("m1.micro", MICRO, 192)):
            if made.admin.compute.lacks(f"/flavors/{flavor}"):
                made.admin.compute.create("flavor", name=name, id=flavor, vcpus=1, ram=ram, disk=1)
        yield made
        made.clear()
        assert_no_leftovers(made)


class Guest:
    """A server with marks on its root disk and on a volume."""

    def __init__(self, project):
        self.project, self.server, self.volume = project, project.boot(), project.new_volume()
        self.server.write("/mark", "root")
        self.server.write(self.server.attach(self.volume), "volume")
        self.boot_id = self.server.run(BOOT_ID)

    def check(self):
        """Assert that it has not been restarted, and has its data."""
        server = self.server.becomes("ACTIVE")
        assert server.run(BOOT_ID) == self.boot_id
        assert (server.read("/mark"), server.read(server.disk_of(self.volume))) == ("root", "volume")
        assert_no_leftovers(self.project)

    def migrate_live(self):
        destination = other_host(self.server.host)
        self.server.act("os-migrateLive", MIGRATE, user=self.project.admin)
        assert self.server.host == destination
        self.check()


@pytest.fixture(scope="module")
def guest(project):
    return Guest(project)


def test_the_prechecks_pass():
    kolla("prechecks")


@pytest.mark.parametrize(
    ("database", "group", "command", "tags"),
    [
        ("placement", "placement_database", "placement-manage db sync", "all"),
        ("nova_api", "api_database", "nova-manage api_db sync", "nova"),
    ],
)
def test_deploy_stops_at_a_database_of_openstack_and_changes_nothing(tmp_path, database, group, command, tags):
    url = f"mysql+pymysql://root:{os.environ['OS_PASSWORD']}@controller/{database}"
    (tmp_path / "own.conf").write_text(f"[{group}]\nconnection = {url}\n")
    control("sql", "-e", f"CREATE DATABASE {database}")
    try:
        program, *words = command.split()
        output(ROOT / ".venv-nova/bin" / program, "--config-file", tmp_path / "own.conf", *words)
        before = dump(database)
        assert "kilonova import nova" in kolla("deploy", "--tags", tags, fails=True)
        assert dump(database) == before
        assert [name for (_, name), row in inspect_containers().items() if row["State"]["Running"]] == [
            "kolla_toolbox"
        ] * 2
    finally:
        control("sql", "-e", f"DROP DATABASE {database}")


def test_deploy_ends_with_healthy_containers_and_a_configuration_that_is_applied():
    kolla("deploy")
    await_health()
    assert "changed: " not in kolla("validate-config")  # it would write a report


def test_a_guest_boots_and_migrates(guest):
    guest.check()
    guest.migrate_live()
    server, source = guest.server, guest.server.host
    server.act("migrate", then="VERIFY_RESIZE", user=guest.project.admin)
    server.booted("VERIFY_RESIZE").act("confirmResize")
    assert server.host == other_host(source)
    guest.boot_id = server.run(BOOT_ID)
    guest.check()


def test_a_server_gets_a_password_and_a_console(project):
    fields = {"name": "other", "flavorRef": NANO, "imageRef": project.tiny, "networks": "none"}
    made = project.member.compute.create("server", **fields)
    assert made["adminPass"]
    path = f"/servers/{made['id']}"
    wait_long(lambda: project.member.compute.get(path)["server"]["status"] == "ACTIVE")
    body = {"remote_console": {"protocol": "vnc", "type": "novnc"}}
    url = urlsplit(project.member.compute.post(f"{path}/remote-consoles", body)["remote_console"]["url"])
    with connect(f"ws://{url.netloc}/{parse_qs(url.query)['path'][0]}", proxy=None) as console:
        for offer, answer in ((b"RFB 003.008\n", b"RFB 003.008\n"), (b"\1\1", b"\1"), (bytes(4), b"\1")):
            assert console.recv(timeout=60) == offer
            console.send(answer)
        assert min(struct.unpack("!HH", console.recv(timeout=60)[:4])) >= 400  # the size of the screen
    project.member.compute.delete(path)
    wait_long(lambda: project.member.compute.lacks(path))


def test_a_second_deploy_changes_nothing(guest):
    before = read_start_times()
    assert list_changed_tasks(kolla("deploy")) == ALWAYS_CHANGED
    assert read_start_times() == before
    guest.migrate_live()  # the new passwords have revoked the services' tokens


def test_reconfigure_applies_options_and_certificates_while_the_guest_runs(guest):
    (ETC / "kolla/config/nova.conf").write_text("[DEFAULT]\ncpu_allocation_ratio = 7\n")
    (GLOBALS / "certificates.yml").write_text(
        "kolla_copy_ca_into_containers: true\nopenstack_cacert: /etc/pki/tls/certs/ca-bundle.crt\n"
    )
    before = read_start_times()
    kolla("reconfigure")
    await_health()
    assert not before.items() & read_start_times().items()
    placement = guest.project.admin.placement
    providers = placement.get("/resource_providers")["resource_providers"]
    ratios = [
        placement.get(f"/resource_providers/{row['uuid']}/inventories/VCPU")["allocation_ratio"] for row in providers
    ]
    assert ratios == [7, 7]
    files = ("/etc/nova/nova.conf", "/etc/nova/nova.conf.d/00-password-key.conf")
    podman("host1", "exec", "nova_api", "kilonova", "doctor", *(f"--config-file={file}" for file in files))
    guest.check()
    guest.migrate_live()


def test_upgrade_migrates_the_databases_while_the_guest_runs(guest):
    (GLOBALS / "version.yml").write_text("kilonova_version: next\n")
    kolla("upgrade")
    await_health()
    images = {row["ImageName"] for row in inspect_containers().values() if "/kilonova/" in row["ImageName"]}
    assert {name.rpartition(":")[2] for name in images} == {"next"}
    for kind, database in (*DATABASES.items(), ("cell", "nova_cell0")):
        control("sql", database, "-e", f"SELECT {NEW_COLUMN} FROM {TABLES[kind]}")
    guest.check()
    guest.migrate_live()
    guest.project.boot().delete()


def test_on_a_host_with_a_guest_of_nova_the_agent_changes_nothing_and_names_the_takeover(guest):
    host, unit = other_host(guest.server.host), "kolla-nova_compute-container"
    files = "cd /var/lib/kilonova-compute && ls && find compute_id instances -type f -exec sha256sum {} + | sort"
    control("on", host, "sh", "-ec", f"systemctl stop {unit}; mv /var/lib/kilonova-compute/agent.db* /srv")
    podman(
        host, "exec", "nova_libvirt", "sh", "-c", 'echo "$0" >/tmp/nova.xml && virsh create /tmp/nova.xml', NOVA_DOMAIN
    )
    try:
        before = control("on", host, "sh", "-c", files), virsh(host, "dumpxml", "instance-of-nova")
        printed = control("on", host, "sh", "-c", "podman start --attach nova_compute 2>&1; echo exit $?")
        assert "kilonova import nova" in printed
        assert printed.endswith("exit 1")
        assert (control("on", host, "sh", "-c", files), virsh(host, "dumpxml", "instance-of-nova")) == before
    finally:
        virsh(host, "destroy", "instance-of-nova")
        control("on", host, "sh", "-ec", f"mv /srv/agent.db* /var/lib/kilonova-compute/; systemctl start {unit}")
    await_health()
