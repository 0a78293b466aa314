"""That the passes of an import make the agents' checks, with what `kilonova import host` has left at the broker."""

from datetime import timedelta

import msgspec
import pytest

from kilonova.cmd.takeover import deployments
from kilonova.core import clock
from kilonova.takeover.brokers import Brokers
from kilonova.takeover.importing import repairs
from kilonova.virt.libvirt.network.settings import OsVifSettings
from kilonova.virt.libvirt.nova.guest_facts import GuestFacts
from kilonova.virt.libvirt.nova.host_report import HostReport
from kilonova.virt.libvirt.settings import LibvirtSettings
from tests import rabbitmq
from tests.takeover.offline import run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("short_watch")]


class Host:
    """The recorded host of the server `on-volume`, as one with libvirt. `guests` has its domains by UUID."""

    def __init__(self, nova):
        self._nova, self.server = nova, nova.find("on-volume")
        ((self.name,),) = nova.sql("nova", "SELECT host FROM instances WHERE uuid = :id", id=self.server)
        nova.sql("nova", "UPDATE compute_nodes SET hypervisor_type = 'QEMU' WHERE host = :host", host=self.name)
        self.root, self.data = nova.neighbours.volumes
        servers = nova.sql("nova", "SELECT uuid FROM instances WHERE host = :host AND deleted = 0", host=self.name)
        self.guests = {uuid: GuestFacts(uuid, "domain") for (uuid,) in servers}
        self.set_volumes(self.root, self.data)

    def set_volumes(self, *volumes):
        self.guests[self.server] = GuestFacts(self.server, "domain", volumes=dict.fromkeys(volumes, "vdb"))

    def report(self, **fields):
        settings = LibvirtSettings.from_conf(deployments.load([self._nova.file]))
        usual = {"checked_at": clock.utcnow(), "settings": settings, "os_vif": OsVifSettings()}
        return msgspec.json.encode(HostReport(self.name, guests=tuple(self.guests.values()), **usual | fields))


@pytest.fixture
def host(nova):
    return Host(nova)


@pytest.fixture
def broker(monkeypatch):
    reports = []
    monkeypatch.setattr(Brokers, "fetch", lambda *_: reports)
    return reports


def list_obstacles(report):
    return [(row["kind"], f"{row['subject']}: {row['problem']}") for row in report["obstacles"]]


def test_the_last_pass_needs_a_passed_check_of_each_host(nova, kilonova, host, broker):
    assert kilonova.copy(nova)["unchecked_hosts"] == [host.name]
    assert f"--dry-run` on {host.name}" in run("import", "status", "--config-file", kilonova.file)
    kilonova.pass_comparison()
    assert [kind for kind, _ in list_obstacles(kilonova.copy(nova, "--final", code=1))] == ["host_check"]
    broker.append(host.report(obstacles=[("guest one", "It is odd.", "Repair it.")]))
    assert list_obstacles(kilonova.copy(nova, code=1)) == [("guest", f"guest one on {host.name}: It is odd.")]
    broker.append(host.report())
    kilonova.copy(nova)
    broker.clear()
    assert "Kilonova now runs the cloud" in kilonova.copy(nova, "--final")["conclusion"]


def test_a_dry_run_finds_what_an_agent_would_refuse_and_the_host_can_be_set_aside(nova, kilonova, host, broker):
    ((deleted,),) = nova.sql("nova", "SELECT min(uuid) FROM instances WHERE deleted != 0")
    host.guests[deleted] = GuestFacts(deleted, "leftover")
    host.set_volumes(host.root, host.data, "foreign")
    for port in nova.neighbours.ports.values():
        port["binding:vif_type"] = "midonet" if port["device_id"] == host.server else port["binding:vif_type"]
    broker.append(host.report(node_uuid="another"))
    ((_, only),) = list_obstacles(nova.check(code=1))
    assert "a machine whose compute_id is another" in only
    broker.append(host.report())
    found = "\n".join(text for _, text in list_obstacles(nova.check(code=1)))
    for expected in ("volume foreign", "binding type midonet", f"(leftover) on {host.name}: Its server is deleted."):
        assert expected in found

    assert "--set-aside names typo" in run(*kilonova.list_import_words(nova, "--set-aside", "typo"), code=1)
    kilonova.copy(nova, "--set-aside", host.name)
    kilonova.pass_comparison()
    warnings = kilonova.copy(nova, "--final", "--set-aside", host.name)["warnings"]
    assert sum(text.startswith("Set aside: ") for text in warnings) == len(found.splitlines())
    status = run("import", "status", "--config-file", kilonova.file)
    assert f"{host.name}: not adopted, set aside" in status
    assert host.name not in status.partition("Next: ")[2]


def test_a_disk_bus_with_which_no_guest_would_start_is_found_with_and_without_a_host(nova, host, broker):
    other, columns = nova.find("shelved_offloaded"), "(instance_uuid, `key`, value, deleted)"
    for server in (host.server, other):
        nova.sql(
            "nova",
            f"INSERT INTO instance_system_metadata {columns} VALUES (:id, 'image_hw_disk_bus', 'xen', 0)",
            id=server,
        )
    broker.append(host.report())
    found = {kind: text for kind, text in list_obstacles(nova.check(code=1)) if "hw_disk_bus" in text}
    assert (host.server in found["guest"], other in found["hardware"]) == (True, True)


def test_a_report_says_nothing_about_servers_that_have_changed_since(nova, host, broker):
    host.set_volumes(host.root, host.data, "detached since")
    broker.append(host.report(checked_at=clock.utcnow() - timedelta(minutes=1)))
    moved = next(uuid for uuid in host.guests if uuid != host.server)
    nova.sql("nova", "UPDATE instances SET updated_at = datetime() WHERE uuid IN (:a, :b)", a=host.server, b=moved)
    nova.sql("nova", "UPDATE instances SET host = NULL WHERE uuid = :id", id=moved)
    assert f"since the checks of {host.name}" in str(nova.check()["warnings"])


def test_a_freed_volume_is_left_out_only_if_the_guest_lacks_it(nova, host, broker):
    def list_repairs():
        return [row["what"] for row in nova.check()["repairs"]]

    nova.neighbours.volumes[host.data] |= {"status": "available", "attachments": []}
    assert list_repairs() == [repairs.VOLUME_KEPT.what]
    broker.append(host.report())
    assert list_repairs() == [repairs.VOLUME_KEPT.what]
    host.set_volumes(host.root)
    broker.append(host.report())
    assert list_repairs() == [repairs.VOLUME_FREED.what]


def test_an_ephemeral_disk_keeps_the_target_that_its_guest_has(nova, kilonova, host, broker):
    nova.sql("nova", "UPDATE instances SET ephemeral_gb = 2 WHERE uuid = :id", id=host.server)
    host.guests[host.server] = msgspec.structs.replace(host.guests[host.server], local_disks={"disk.eph0": "vdd"})
    broker.append(host.report())
    assert [row["what"] for row in kilonova.copy(nova)["repairs"]] == [repairs.DISK.what]
    statement = (
        "SELECT device_name, volume_size FROM block_device_mapping WHERE instance_uuid = :id AND volume_id IS NULL"
    )
    assert kilonova.sql("cell1", statement, id=host.server) == [("/dev/vdd", 2)]


@pytest.mark.rabbitmq
def test_a_broker_keeps_the_latest_report_of_each_host(nova, host):
    from kilonova.bus import host_reports

    assert "The checks of hosts cannot be read" in str(nova.check()["warnings"])
    with rabbitmq.virtual_host() as url:
        nova.file.write_text(nova.file.read_text().replace("rabbit://127.0.0.1:9/nova", url))
        conf = deployments.load([nova.file])
        assert nova.check()["unchecked_hosts"] == [host.name]
        for report in (host.report(obstacles=[("guest", "It is odd.", "")]), latest := host.report()):
            host_reports.send(conf, host.name, report)
        assert host_reports.read(conf, url, ["unknown", host.name]) == {host.name: latest}
        assert nova.check()["unchecked_hosts"] == []


@pytest.mark.rabbitmq
def test_the_last_pass_finds_a_nova_compute_that_runs_without_a_conductor(nova, kilonova, host):
    import kombu

    kilonova.copy(nova, "--set-aside", host.name)
    kilonova.pass_comparison()
    with rabbitmq.virtual_host() as url, kombu.Connection(url.replace("rabbit:", "amqp:")) as connection:
        nova.file.write_text(nova.file.read_text().replace("rabbit://127.0.0.1:9/nova", url))
        with kombu.Consumer(connection, kombu.Queue(f"compute.{host.name}")):
            found = list_obstacles(kilonova.copy(nova, "--final", "--set-aside", host.name, code=1))
            assert found == [("running", f"host {host.name}: Its nova-compute still listens at the broker.")]
        kilonova.copy(nova, "--final", "--set-aside", host.name)
