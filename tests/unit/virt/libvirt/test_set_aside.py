"""Nothing takes from a guest that is set aside what it has. tests/guests/test_adoption.py has real domains."""

from dataclasses import replace
from unittest.mock import Mock
from xml.etree import ElementTree as ET

import pytest

from kilonova.bus.guest import Share, Vif
from kilonova.core.numa.serialization import load_guest
from kilonova.core.numa.topology import GuestCell
from kilonova.virt.driver import GuestFailed
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host import guest_list, inventory, set_aside
from kilonova.virt.libvirt.host.adopted_host import AdoptedHost
from kilonova.virt.libvirt.host.set_aside import GuestSetAside, SetAsideGuest
from kilonova.virt.libvirt.network import interfaces
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.storage import shared_connections, shares, volumes
from kilonova.virt.libvirt.storage.guest_files import GuestDirectory
from tests.unit.virt.libvirt.fake_initiator import FakeInitiator
from tests.unit.virt.libvirt.sample_domains import HOST, guest

PINNED = """<domain id='1'><uuid>uuid</uuid>
<memoryBacking><hugepages><page size='2048' unit='KiB' nodeset='1'/></hugepages></memoryBacking>
<cputune><vcpupin vcpu='0' cpuset='0-3'/><vcpupin vcpu='1' cpuset='6'/><emulatorpin cpuset='7'/></cputune>
<numatune><memnode cellid='0' nodeset='0'/><memnode cellid='1' nodeset='1'/></numatune>
<cpu><numa><cell id='0' cpus='0' memory='131072'/><cell id='1' cpus='1' memory='262144'/></numa></cpu>
<devices>
<hostdev type='pci'><source><address domain='0x0' bus='0x81' slot='0x0' function='0x1'/></source></hostdev>
<interface><source><address type='pci' domain='0x0' bus='0x82' slot='0x0' function='0x2'/></source></interface>
</devices></domain>"""


def with_set_aside(host, directory, **fields):
    AdoptedHost.create(directory, "node", "node-uuid").replace_set_aside({"uuid": SetAsideGuest(**fields)})
    return replace(host, adopted=AdoptedHost.find(directory))


def create_driver(host):
    driver = object.__new__(LibvirtDriver)
    driver._hosts = {host.name: host}
    return driver


@pytest.mark.parametrize("has_server", [True, False])
def test_the_driver_refuses_each_call_and_only_skips_the_cleanup_of_a_leftover(tmp_path, has_server):
    host = with_set_aside(HOST, tmp_path, has_server=has_server)
    driver = create_driver(host)
    calls = [(driver.start, guest({})), (driver.guest, "uuid"), (driver.snapshot, "uuid"), (driver.power, "uuid")]
    for method, argument in calls + [(driver.remove, "uuid")] * has_server:
        with pytest.raises(GuestSetAside):
            method(host.name, argument)
    if not has_server:
        assert (driver.remove(host.name, "uuid", ()), driver.withdraw(host.name, "uuid", "move", ())) == (None, True)
    assert not host.adopted.is_permanent


def test_its_cpus_pages_and_devices_stay_accounted_for(tmp_path, monkeypatch):
    monkeypatch.setattr(guest_list, "get", lambda _: Mock(read=dict))
    resources = set_aside.read_resources(ET.fromstring(PINNED), ())
    host = with_set_aside(HOST, tmp_path, vcpus=2, memory_mb=384, disk_gb=3, resources=resources)
    (held,), usage = inventory.list_dedicated_resources(host), inventory.get_usage(host)
    assert (usage.guests, usage.vcpus, usage.memory_mb >= 384, usage.disk_gb) == (1, 2, True, 3)
    assert held.pci_devices == ("0000:81:00.1", "0000:82:00.2")
    assert load_guest(held.numa_topology).cells == (
        GuestCell(0, 0b01, 0, 128, None, 0),
        GuestCell(1, 0, 0b10, 256, 2048, 1, ((1, 6),), 1 << 7),
    )


def test_the_device_of_a_port_counts_although_nova_has_detached_it_for_a_suspend():
    spec = guest({}, vifs=(Vif("port", vnic_type="direct", profile={"pci_slot": "0000:82:00.2"}), Vif("other")))
    assert set_aside.read_resources(ET.Element("domain"), (), spec).pci_devices == ("0000:82:00.2",)


@pytest.mark.parametrize(("used", "unmounted"), [("/file", []), ("", []), ("-other/file", ["umount"])])
def test_an_export_that_it_uses_stays_mounted(tmp_path, monkeypatch, used, unmounted):
    share, host = Share("id", "tag", "NFS", "filer:/export"), replace(HOST, instances_path=tmp_path / "instances")
    point, commands = shares.get_mount_point(host, share), []
    host = with_set_aside(host, tmp_path, paths=frozenset({f"{point}{used}"}))
    monkeypatch.setattr(shared_connections, "_find_mounted", lambda _: share.export)
    monkeypatch.setattr(as_root, "run", lambda words: commands.append(words[0]))
    shares.adopt(host, "other", share, point)
    shares.unmount_all(host, "other")
    assert (commands, shared_connections.list_references(host, "*", "*")) == (unmounted, [])


@pytest.fixture
def array(tmp_path, monkeypatch):
    monkeypatch.setattr(domains, "find", lambda *_: None)
    return FakeInitiator(tmp_path, monkeypatch)


@pytest.mark.integration
def test_a_volume_that_it_shares_stays_connected(array, tmp_path):
    host, disk = with_set_aside(array.host, tmp_path, volumes=frozenset("A")), array.export("A", 1)
    volumes.connect(host, "other", disk)
    volumes.disconnect(host, "other", disk)
    assert array.leftovers() == [array.devices[1]]


def test_its_device_is_neither_given_to_another_volume_nor_removed(array, tmp_path):
    device = array.connect_volume(array.export("A", 1).connection_data)["path"]
    host = with_set_aside(array.host, tmp_path, volumes=frozenset("A"), paths=frozenset({device}))
    with pytest.raises(OSError, match="still uses the LUN of volume B"):
        volumes.connect(host, "other", successor := array.export("B", 1))
    volumes.disconnect(host, "other", successor)
    assert array.leftovers() == [array.devices[1]]


def test_its_tap_is_neither_taken_nor_deleted(tmp_path):
    run = Mock(return_value='[{"ifname": "tapport", "flags": ["LOWER_UP"]}]')
    host, vif = (
        with_set_aside(replace(HOST, run=run), tmp_path, taps=frozenset({"tapport"})),
        Vif("port", vif_type="tap"),
    )
    with pytest.raises(GuestFailed, match="still uses port port"):
        interfaces.plug(host, guest({}), vif)
    interfaces.unplug_guest(host, "other", [vif])
    assert {call.args[0][-1] for call in run.call_args_list} == {"show"}


def test_the_raw_disks_of_an_undefined_domain_of_nova_are_not_taken_for_qcow2(tmp_path):
    directory = GuestDirectory(tmp_path)
    directory.root_disk.touch()
    for root, expected in (("raw", "raw"), ("qcow2", "qcow2")):
        (tmp_path / "disk.info").write_text(f'{{"/a/disk": "{root}", "/a/disk.config": "raw"}}')
        assert directory.backend == expected
