"""No guest gets or loses another volume, although the kernel reuses its names and an array its LUNs."""

import json
import os
import stat
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock
from xml.etree import ElementTree as ET

import pytest
from msgspec import structs

from kilonova.bus.guest import Disk, Share
from kilonova.virt.driver import ShareFailed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domain_metadata, domains
from kilonova.virt.libvirt.nova import inspection
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.storage import block_connections, device_links, shared_connections, shares, volumes
from kilonova.virt.libvirt.storage.shared_connections import ConnectionReference
from tests.unit.virt.libvirt.fake_initiator import IQN, FakeInitiator, read_volume
from tests.unit.virt.libvirt.sample_domains import HOST


@pytest.fixture
def array(tmp_path, monkeypatch):
    monkeypatch.setattr(domains, "find", lambda *_: None)
    return FakeInitiator(tmp_path, monkeypatch)


def recorded(disk):
    """The disk as a domain's record has it."""
    return structs.replace(disk, connection=domain_metadata.strip_secret_keys(disk.connection))


def running(volume, source="/dev/sda"):
    xml = f"<domain><devices><disk><source dev='{source}'/><serial>{volume}</serial></disk></devices></domain>"
    return Mock(XMLDesc=lambda _flags: xml)


@pytest.mark.integration
@pytest.mark.parametrize("loss", ["reboot", "lose_session"])
def test_a_stored_source_leads_to_its_own_volume_or_to_none(array, loss):
    first, second = array.export("A", 1), array.export("B", 2)
    stored = volumes.connect(array.host, "a", first).source
    getattr(array, loss)()
    assert read_volume(volumes.connect(array.host, "b", second).source) == "B"
    assert array.devices[2].name == "sda"
    assert read_volume(stored) is None

    assert volumes.reconnect(array.host, "a", recorded(first)).source == stored
    assert read_volume(stored) == "A"
    assert array.calls[-1][1]["auth_password"] == "password"
    volumes.disconnect(array.host, "a", recorded(first))
    volumes.disconnect(array.host, "b", recorded(second))
    assert array.leftovers() == []


def test_a_volume_is_disconnected_although_the_disk_was_too_full_to_record_its_device(array, monkeypatch):
    def write_unless_connected(host, connection):
        if connection.device:
            raise OSError("No space left on device")
        write(host, connection)

    disk, write = array.export("A", 1), block_connections.write
    monkeypatch.setattr(block_connections, "write", write_unless_connected)
    with pytest.raises(OSError, match="No space"):
        volumes.connect(array.host, "a", disk)
    volumes.disconnect(array.host, "a", disk)
    assert array.leftovers() == []


@pytest.mark.integration
def test_a_device_that_is_still_there_is_not_connected_again(array):
    disk = array.export("A", 1)
    source = volumes.connect(array.host, "a", disk).source
    array.failing.add("connect")
    assert volumes.reconnect(array.host, "a", recorded(disk)).source == source


@pytest.mark.integration
def test_a_reconnection_can_be_repeated_once_the_array_is_back(array):
    disk = array.export("A", 1)
    volumes.connect(array.host, "a", disk)
    array.reboot()
    array.failing.add("connect")
    with pytest.raises(OSError, match="connect failed"):
        volumes.reconnect(array.host, "a", recorded(disk))
    array.failing.clear()
    assert read_volume(volumes.reconnect(array.host, "a", recorded(disk)).source) == "A"
    assert array.calls[-1][1]["auth_password"] == "password"


@pytest.mark.integration
def test_only_the_agent_can_read_the_credentials(array):
    volumes.connect(array.host, "a", array.export("A", 1))
    (record,) = array.host.instances_path.glob("_connections/*/*")
    assert stat.S_IMODE(record.stat().st_mode) == 0o600


@pytest.mark.integration
@pytest.mark.parametrize("operation", [volumes.rescan, volumes.disconnect])
def test_os_brick_never_gets_a_name_that_another_volume_has_by_now(array, operation):
    disk = array.export("A", 1, device_path=str(array.dev / "sda"))  # as Nova has stored it
    volumes.connect(array.host, "a", disk)
    volumes.rescan(array.host, "a", disk)
    assert array.calls[-1][1]["device_path"] == str(array.devices[1])
    array.reboot()
    volumes.connect(array.host, "b", array.export("B", 2))
    operation(array.host, "a", disk)
    assert "device_path" not in array.calls[-1][1]


@pytest.mark.integration
@pytest.mark.parametrize("rebooted", [False, True])
def test_a_lun_belongs_to_the_volume_that_got_it_last(array, rebooted):
    """The first server was evacuated, or its attachment was deleted by force."""
    first = array.export("A", 1)
    stored = volumes.connect(array.host, "a", first).source
    if rebooted:
        array.reboot()
    second = array.export("B", 1)
    source = volumes.connect(array.host, "b", second).source
    assert (read_volume(stored), read_volume(source)) == (None, "B")

    array.reboot()
    assert read_volume(volumes.reconnect(array.host, "b", recorded(second)).source) == "B"
    with pytest.raises(OSError, match="another volume has the LUN of volume A"):
        volumes.reconnect(array.host, "a", recorded(first))
    volumes.disconnect(array.host, "a", recorded(first))
    assert read_volume(source) == "B"
    volumes.disconnect(array.host, "b", second)
    assert array.leftovers() == []


@pytest.mark.integration
def test_a_lun_that_a_running_guest_still_uses_is_refused(array, monkeypatch):
    source = volumes.connect(array.host, "a", array.export("A", 1)).source
    monkeypatch.setattr(domains, "find", lambda *_: running("A"))
    with pytest.raises(OSError, match="another guest of the host still uses the LUN of volume B"):
        volumes.connect(array.host, "b", second := array.export("B", 1))
    volumes.disconnect(array.host, "b", second)
    assert read_volume(source) == "A"


def block(kind, volume, server="a", **data):
    disk = Disk(volume_id=volume, connection={"driver_volume_type": kind, "data": data})
    return block_connections.BlockConnection(server, disk)


PATHS = {"target_portals": ["p", "q"], "target_iqns": ["i", "j"], "target_luns": [1, 2]}


@pytest.mark.parametrize(
    ("kind", "ours", "theirs", "shared"),
    [
        ("iscsi", PATHS, {"target_portal": "q", "target_iqn": "j", "target_lun": 2}, True),
        ("iscsi", PATHS, {"target_portal": "q", "target_iqn": "j", "target_lun": 1}, False),
        ("iscsi", PATHS, {"target_portal": "r", "target_iqn": "i", "target_lun": 1}, False),
        ("iscsi", *[{"target_portal": "p", "target_iqn": "i", "target_lun": 0}] * 2, True),
        ("fibre_channel", {"target_wwn": ["AA", "BB"], "target_lun": 3}, {"target_wwn": "bb", "target_lun": 3}, True),
        ("fibre_channel", {"target_wwns": ["a", "b"], "target_luns": [0, 2]}, {"target_wwn": "b"}, False),
        ("nvmeof", {"nqn": "n", "ns_id": 1}, {"nqn": "n", "ns_id": 1}, True),
        ("nvmeof", {"nqn": "n", "ns_id": 1, "volume_nguid": "x"}, {"nqn": "n", "ns_id": 1, "volume_nguid": "y"}, False),
        ("scaleio", {}, {}, False),
    ],
)  # fmt: skip
def test_two_volumes_share_a_device_if_they_have_a_path_in_common(kind, ours, theirs, shared):
    assert block(kind, "A", **ours).shares_device_with(block(kind, "B", "b", **theirs)) is shared


@pytest.mark.integration
def test_a_multiattach_volume_stays_for_its_other_guest_whatever_else_differs(array):
    first, second = array.export("A", 1, device_path="/dev/sdz"), array.export("A", 1, attachment_id="other")
    volumes.connect(array.host, "a", first)
    source = volumes.connect(array.host, "b", second).source
    volumes.disconnect(array.host, "a", first)
    assert read_volume(source) == "A"
    assert block("scaleio", "A").shares_device_with(block("scaleio", "A", "b"))
    volumes.disconnect(array.host, "b", second)
    assert array.leftovers() == []


@pytest.mark.integration
def test_both_locations_of_a_migrated_volume_have_their_own_source(array):
    old, new = array.export("A", 1), array.export("A", 2)
    assert volumes.connect(array.host, "a", old).source != (source := volumes.connect(array.host, "a", new).source)
    volumes.disconnect_others(array.host, "a", keep=[recorded(new)])
    assert (list(array.devices), array.links()) == ([2], [Path(source)])


def test_a_connection_that_failed_leaves_nothing_and_keeps_its_error(array):
    disk = array.export("A", 1)
    array.mapped.clear()
    array.failing.add("disconnect")
    with pytest.raises(OSError, match="VolumeDeviceNotFound"):
        volumes.connect(array.host, "a", disk)
    volumes.disconnect(array.host, "a", disk)
    assert array.leftovers() == []


@pytest.mark.integration
def test_a_disconnection_that_failed_is_repeated_later(array, monkeypatch):
    monkeypatch.setattr(errors, "libvirt", Mock(libvirtError=type("LibvirtError", (Exception,), {})))
    volumes.connect(array.host, "a", array.export("A", 1))
    array.failing.add("disconnect")
    volumes.disconnect_others(array.host, "a", keep=())
    assert array.devices
    array.failing.clear()
    volumes.disconnect_others(array.host, "a", keep=())
    assert array.leftovers() == []


def connect_as_released(array, server, disk):
    """Leave what cd224b9 and 9cb1806 leave."""
    data = disk.connection_data
    address = json.dumps(["iscsi", disk.volume_id, IQN, None, data["target_lun"], None, None, None, None])
    ConnectionReference.for_device(array.host, address, server, disk.volume_id).record(
        json.dumps(array.connect_volume(data))
    )


@pytest.mark.integration
def test_the_connection_of_an_earlier_release_is_verified_and_ended(array):
    disk = array.export("A", 1)
    connect_as_released(array, "a", disk)
    array.reboot()
    volumes.connect(array.host, "b", other := array.export("B", 2))
    assert read_volume(volumes.reconnect(array.host, "a", recorded(disk)).source) == "A"
    assert "auth_method" not in array.calls[-1][1]
    connect_as_released(array, "c", third := array.export("C", 3))
    for server, each in (("a", recorded(disk)), ("b", other), ("c", third)):
        volumes.disconnect(array.host, server, each)
    assert array.leftovers() == []


@pytest.mark.integration
def test_the_name_in_an_adopted_domain_is_not_trusted_for_a_start(array):
    wrong = array.connect_volume(array.export("B", 2).connection_data)["path"]
    volumes.adopt(array.host, "a", disk := array.export("A", 1), wrong)
    assert read_volume(volumes.reconnect(array.host, "a", recorded(disk)).source) == "A"


def test_guests_of_nova_that_have_one_device_for_two_volumes_are_not_adopted(monkeypatch):
    monkeypatch.setattr(domains, "read_xml", lambda domain: ET.fromstring(domain.XMLDesc(0)))
    stopped = running("C")
    stopped.isActive.return_value = False
    assert inspection.find_confused_volumes([running("A"), running("A"), running("B", "/dev/sdb"), stopped]) == {}
    problems = [problem for ((problem, _),) in inspection.find_confused_volumes([running("A"), running("B")]).values()]
    assert problems == [f"Its volume {name} is /dev/sda, which a guest also has for another volume." for name in "AB"]


def test_only_a_block_device_has_an_identity(tmp_path):
    assert [device_links.identify(path) for path in ("", tmp_path, tmp_path / "missing", os.devnull)] == [""] * 4


# -- mounts

EXPORT = "filer:/an export"
ON_NFS = Disk(volume_id="v", connection={"driver_volume_type": "nfs", "export": EXPORT, "name": "volume-v"})


class Mounts(dict):
    """The kernel's sources by mount point."""

    def __init__(self, file):
        self.file, self.spelling = file, {}
        self.set()

    def set(self, point=None, source=None):
        self.pop(point, None)
        self.update({point: source} if source else {})
        rows = ([text.replace(" ", r"\040") for text in row] for row in self.items())
        self.file.write_text("".join(f"1 2 0:3 / {at} rw shared:1 - nfs4 {name} rw\n" for at, name in rows))

    def run(self, argv):
        self.set(argv[-1], self.spelling.get(argv[-3], argv[-3]) if argv[0] == "mount" else None)


@pytest.fixture
def mounts(tmp_path, monkeypatch):
    made = Mounts(tmp_path / "mountinfo")
    monkeypatch.setattr(shared_connections, "_MOUNTS", made.file)
    monkeypatch.setattr(as_root, "run", made.run)
    made.host = replace(HOST, instances_path=tmp_path / "a state" / "instances")
    made.point = str(shared_connections.get_mount_point(made.host, EXPORT))
    return made


@pytest.mark.parametrize("known", [False, True])
def test_another_file_system_at_a_mount_point_is_refused(mounts, known):
    if known:
        volumes.connect(mounts.host, "a", ON_NFS)
    mounts.set(mounts.point, "other:/export")
    with pytest.raises(OSError, match="another file system is mounted"):
        volumes.reconnect(mounts.host, "a", ON_NFS)
    assert mounts == {mounts.point: "other:/export"}


def test_the_kernel_may_spell_an_export_differently(mounts):
    mounts.spelling[EXPORT] = "filer:/resolved"
    for server in "ab":
        assert volumes.connect(mounts.host, server, ON_NFS).source == f"{mounts.point}/volume-v"
    for server in "ab":
        assert mounts
        volumes.disconnect_others(mounts.host, server, keep=())
    assert (mounts, list(mounts.host.instances_path.glob("_connections/*/*"))) == ({}, [])


def test_the_mount_point_of_another_export_is_not_adopted(mounts):
    novas = f"/var/lib/nova/mnt/{Path(mounts.point).name}"
    volumes.adopt(mounts.host, "a", ON_NFS, "/var/lib/nova/mnt/0123/volume-v")
    assert str(shared_connections.get_mount_point(mounts.host, EXPORT)) == mounts.point
    volumes.adopt(mounts.host, "a", ON_NFS, f"{novas}/volume-v")
    assert str(shared_connections.get_mount_point(mounts.host, EXPORT)) == novas


def test_a_share_is_mounted_again_only_for_a_guest_that_has_it(mounts):
    share = Share("share", "tag", "NFS", EXPORT)
    shares.mount(mounts.host, "a", share)
    mounts.set(mounts.point)  # the host reboots
    with pytest.raises(ShareFailed, match="taken from the guest"):
        shares.remount(mounts.host, "b", share)
    assert str(shares.remount(mounts.host, "a", share)) == mounts.point
    volumes.disconnect_others(mounts.host, "a", keep=())
    assert mounts == {mounts.point: EXPORT}
