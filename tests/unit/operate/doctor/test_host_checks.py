"""`kilonova doctor` on a libvirt host: libvirt, KVM, CPU models, instances_path, the initiator and Ceph."""

import base64
import errno
import os
import threading
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from kilonova.disk_images import direct_io
from kilonova.operate.doctor.host import instances_path
from kilonova.virt.libvirt.storage import os_brick_volumes
from tests.support.doctor import faults
from tests.unit.operate.doctor import fake_host
from tests.unit.operate.doctor.fake_host import INVALID_SECRET, NO_SECRET
from tests.unit.virt.libvirt.fake_cpus import LibvirtError

pytestmark = pytest.mark.integration
host = fake_host.host


@pytest.fixture(autouse=True)
def transfer(monkeypatch):
    """The result of a transfer with O_DIRECT, whatever the test's file system has."""
    monkeypatch.setattr(direct_io, "_try_transfer", made := Mock(return_value=True))
    return made


def assert_result(checks, name, result, words):
    """Assert that only this check can have a fault, and that its details or its fix have the words."""
    assert faults(checks) == ({} if result == "success" else {name: result}), checks
    assert words in f"{checks[name]['details']} {checks[name]['fix']}", checks[name]


def test_a_healthy_host_passes_and_is_not_changed(host):
    (host.root / "state/instances").rmdir()
    checks = host.run()
    assert faults(checks) == {}
    assert list(checks)[2:] == ["libvirt", "kvm", "cpu models", "apparmor", "O_DIRECT", "initiator"]
    assert list((host.root / "state").iterdir()) == []


def test_contradicting_options_are_named(host):
    assert_result(checks := host.run("cpu_mode = custom"), "options of libvirt", "failure", "must be set together")
    assert "state_path" not in checks["options of libvirt"]["fix"]


def test_the_reason_why_libvirt_is_unusable_is_named_and_the_storage_is_still_checked(host):
    host.bindings["libvirt"].openAuth.side_effect = LibvirtError("authentication failed")
    assert_result(checks := host.run(), "libvirt", "failure", "authentication failed")
    assert ("kvm" in checks, "O_DIRECT" in checks) == (False, True)
    host.bindings.clear()
    assert_result(host.run(), "libvirt", "failure", "python3-libvirt")


@pytest.mark.parametrize("check", ["libvirt", "O_DIRECT"])
def test_a_libvirt_or_a_mount_that_hangs_fails_after_the_timeout(host, transfer, check):
    released, earlier = threading.Event(), set(threading.enumerate())
    hanging = host.bindings["libvirt"].openAuth if check == "libvirt" else transfer
    hanging.side_effect = lambda *_: released.wait() and host.libvirt
    try:
        checks = host.run("", "--timeout=0.5")
    finally:
        released.set()
        for thread in set(threading.enumerate()) - earlier:  # they must not outlive the fake bindings
            thread.join(30)
    assert (checks[check]["details"], "initiator" in checks) == ("No answer within 0.5 seconds.", True)


@pytest.mark.parametrize(
    ("has_kvm", "virt_type", "result", "words"),
    [
        (False, "kvm", "failure", "set virt_type = qemu"),
        (False, "qemu", "success", "has no KVM"),
        (True, "qemu", "warning", "virt_type = kvm"),
    ],
)
def test_virt_type_must_fit_the_host(host, has_kvm, virt_type, result, words):
    host.has_kvm = has_kvm
    assert_result(host.run(f"virt_type = {virt_type}"), "kvm", result, words)


@pytest.mark.parametrize(
    ("models", "skip", "result", "words"),
    [
        ("old", False, "success", "with Old"),
        ("New", False, "failure", "avx2"),
        ("Watchful", False, "warning", "monitor"),
        ("New", True, "success", "not compared"),
        ("Future", True, "failure", "cpu_models has Future"),
    ],
)
def test_cpu_models_get_the_verdict_of_the_agent(host, models, skip, result, words):
    changes = f"cpu_mode = custom\ncpu_models = {models}\n[workarounds]\nskip_cpu_compare_at_startup = {skip}"
    assert_result(host.run(changes), "cpu models", result, words)


@pytest.mark.parametrize(
    ("changes", "result", "words"),
    [
        ("", "warning", "cache mode writeback"),
        ("disk_cachemodes = file=none", "failure", "file=none needs O_DIRECT"),
        ("disk_cachemodes = block=none,file=writethrough", "success", "cache mode writethrough"),
        ("virt_type = qemu", "success", "lacks O_DIRECT"),
    ],
)
def test_the_consequence_of_a_lack_of_o_direct_is_named(host, transfer, changes, result, words):
    transfer.return_value, host.has_kvm = False, "qemu" not in changes
    assert_result(host.run(changes), "O_DIRECT", result, words)


def test_an_instances_path_that_cannot_be_written_is_named(host, transfer):
    transfer.side_effect = OSError(errno.EROFS, "Read-only file system")
    assert_result(host.run(), "O_DIRECT", "failure", "Read-only file system")


def test_a_directory_that_qemu_may_not_enter_is_named(host, monkeypatch):
    original, state = instances_path._may_enter, host.root / "state"
    monkeypatch.setattr(instances_path, "_may_enter", lambda path, *ids: path != state or original(path, *ids))
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    label = "<secmodel><model>dac</model><baselabel type='kvm'>+54321:+{}</baselabel></secmodel>".format
    state.chmod(0o710)
    host.more = label(54321)
    assert_result(host.run(), "access of qemu", "failure", f"chgrp 54321 {state} ")
    host.more = label(state.stat().st_gid)
    assert_result(host.run(), "access of qemu", "success", "54321 can reach")


def test_root_tries_the_access_as_the_user_of_qemu(tmp_path):
    tmp_path.chmod(0o700)
    assert [instances_path._may_enter(path, 54321, 54321, [54321]) for path in (Path("/"), tmp_path)] == [True, False]


SOCKET = "0000000000000000: 00000002 00000000 {} 0001 01 1234 {}\n".format
ISCSI = {
    "sbin/iscsiadm": "",
    "sbin/lsscsi": "",
    "etc/iscsi/initiatorname.iscsi": "#InitiatorName=x\nInitiatorName=iqn.1993-08.org.debian:01:ab\n",
    "proc/net/unix": SOCKET("00010000", "@ISCSIADM_ABSTRACT_NAMESPACE"),
}
NVME = {"sbin/nvme": "", "etc/nvme/hostnqn": "nqn.2014-08.org.nvmexpress:uuid:1\n"}
MULTIPATHD = {
    "sbin/multipathd": "",
    "proc/net/unix": ISCSI["proc/net/unix"] + SOCKET("00010000", "@/org/kernel/linux/storage/multipathd"),
}


def install(host, files):
    for name, text in files.items():
        if text is not None:
            host.write(name, text)


@pytest.mark.parametrize(
    ("files", "has_os_brick", "result", "words"),
    [
        ({}, False, "success", "none is installed"),
        ({}, True, "success", "none is installed"),
        (ISCSI | NVME, True, "success", "iSCSI as iqn.1993-08.org.debian:01:ab, NVMe as nqn.2014"),
        (ISCSI, False, "warning", "extra `volumes`"),
        (ISCSI | {"sbin/iscsiadm": None}, True, "warning", "Install open-iscsi"),
        (ISCSI | {"sbin/lsscsi": None}, True, "warning", "Install lsscsi"),
        (ISCSI | {"etc/iscsi/initiatorname.iscsi": None}, True, "warning", "iscsi-iname"),
        (ISCSI | {"etc/iscsi/initiatorname.iscsi": "GenerateName=yes"}, True, "warning", "iscsi-iname"),
        (ISCSI | {"etc/iscsi/initiatorname.iscsi": "InitiatorName=host1"}, True, "warning", "iscsi-iname"),
        (ISCSI | {"proc/net/unix": SOCKET("00000000", "@ISCSIADM_ABSTRACT_NAMESPACE")}, True, "warning", "iscsid"),
        ({"sys/class/fc_host/host1": ""}, True, "warning", "Install lsscsi"),
        ({"sbin/nvme": ""}, True, "success", "nvme-fabrics is not loaded"),
        (NVME | {"sbin/nvme": None}, True, "warning", "Install nvme-cli"),
        (NVME | {"etc/nvme/hostnqn": ""}, True, "warning", "gen-hostnqn"),
    ],
)
def test_only_a_half_installed_initiator_is_a_warning(host, monkeypatch, files, has_os_brick, result, words):
    monkeypatch.setattr(os_brick_volumes, "is_installed", lambda: has_os_brick)
    install(host, files)
    assert_result(host.run(), "initiator", result, words)


def test_an_initiator_name_that_only_root_may_read_is_no_fault(host, monkeypatch):
    def read_text(path, *arguments, **options):
        if path.suffix == ".iscsi":
            raise PermissionError
        return original(path, *arguments, **options)

    original = Path.read_text
    install(host, ISCSI)
    monkeypatch.setattr(os_brick_volumes, "is_installed", lambda: True)
    monkeypatch.setattr(Path, "read_text", read_text)
    assert_result(host.run(), "initiator", "success", "only root")


@pytest.mark.parametrize(
    ("files", "enforce", "result"),
    [
        (ISCSI | MULTIPATHD, True, "success"),
        (ISCSI | {"sbin/multipathd": ""}, False, "warning"),
        (ISCSI | {"sys/module/nvme_core/parameters/multipath": "Y\n"}, True, "failure"),
        (NVME | {"sys/module/nvme_core/parameters/multipath": "Y\n"}, True, "success"),
    ],
)
def test_multipath_needs_its_daemon(host, monkeypatch, files, enforce, result):
    monkeypatch.setattr(os_brick_volumes, "is_installed", lambda: True)
    install(host, files)
    assert_result(
        host.run(f"volume_use_multipath = true\nvolume_enforce_multipath = {enforce}"), "multipath", result, ""
    )


UUID = "0123abcd-4567-4000-8000-000000000001"
VOLUMES = f"rbd_user = cinder\nrbd_secret_uuid = {UUID}\n"
DISKS = VOLUMES + "images_type = rbd\nimages_rbd_pool = vms\n"


class CephError(Exception):
    pass


@pytest.fixture
def secret(host):
    made = Mock(UUIDString=lambda: UUID, value=Mock(return_value=b"right"))
    host.libvirt.secretLookupByUUIDString = Mock(return_value=made)
    return made


@pytest.fixture
def cluster(host, secret):
    """A cluster with the pool vms, which takes the key `right`. Returns the binding's class for clients."""

    def create_client(_user, **_):
        options = {"keyring": f"/nowhere,{host.root}/keyring"}

        def connect():
            if options.get("key", (right := base64.b64encode(b"right").decode())) != right:
                raise CephError("permission denied")

        def open_pool(name):
            if name != "vms":
                raise CephError(f"no pool {name}")
            return MagicMock()

        calls = {"get_fsid": lambda: "fsid", "mon_command": lambda *_: (0, b"[]", ""), "open_ioctx": open_pool}
        return Mock(conf_set=options.__setitem__, conf_get=options.get, connect=connect, **calls)

    host.bindings["rados"] = SimpleNamespace(Error=CephError, Rados=Mock(side_effect=create_client))
    host.bindings["rbd"] = MagicMock(Error=CephError, ImageNotFound=KeyError)
    return host.bindings["rados"].Rados


def test_a_secret_must_exist_and_have_a_value(host, secret):
    assert_result(host.run(VOLUMES), "ceph secret", "success", "has a value")
    secret.value.side_effect = LibvirtError("no value", NO_SECRET)
    assert_result(host.run(VOLUMES), "ceph secret", "failure", f"virsh secret-set-value {UUID}")
    host.libvirt.secretLookupByUUIDString.side_effect = LibvirtError("no secret", NO_SECRET)
    assert_result(host.run(VOLUMES), "ceph secret", "failure", "virsh secret-define")
    assert host.run("rbd_secret_uuid = ceph")["ceph secret"]["details"] == "The option is not a UUID."


def test_the_value_of_a_private_secret_is_looked_for_in_the_files_of_libvirt(host, secret):
    secret.value.side_effect = LibvirtError("private", INVALID_SECRET)
    assert_result(host.run(VOLUMES), "ceph secret", "success", "only root")
    host.write(f"secrets/{UUID}.xml", "<secret/>")
    assert_result(host.run(VOLUMES), "ceph secret", "failure", "has no value")
    host.write(f"secrets/{UUID}.base64", "a2V5")
    assert_result(host.run(VOLUMES), "ceph secret", "success", f"{UUID} has a value")


def test_the_cluster_must_accept_the_key_that_qemu_gets_and_have_the_pool(host, secret, cluster):
    assert_result(host.run(DISKS), "ceph pool", "success", "rbd://fsid/vms")
    assert_result(host.run(DISKS + "images_rbd_pool = other"), "ceph pool", "failure", "no pool other")
    host.bindings["rbd"].Image.side_effect = CephError("not permitted")
    assert_result(host.run(DISKS), "ceph pool", "failure", "not permitted")
    assert "ceph pool" not in host.run(VOLUMES)
    secret.value.return_value = b"wrong"
    assert_result(host.run(DISKS), "ceph cluster", "failure", "cinder cannot log in with the libvirt secret")


def test_only_local_disks_need_the_bindings_and_the_files_of_ceph(host, secret, cluster):
    secret.value.side_effect = LibvirtError("private", INVALID_SECRET)
    assert_result(host.run(VOLUMES), "ceph cluster", "success", "not tried without a keyring")
    host.write("keyring")
    assert_result(host.run(VOLUMES), "ceph cluster", "success", "accepts cinder with its keyring")
    cluster.side_effect = CephError("no file")
    assert_result(host.run(VOLUMES), "ceph cluster", "success", "not tried without ceph.conf")
    assert_result(host.run(DISKS), "ceph cluster", "failure", "images_rbd_ceph_conf")
    assert_result(host.run(DISKS + "images_rbd_ceph_conf = /a.conf"), "ceph cluster", "failure", "/a.conf is missing")
    del host.bindings["rados"]
    assert_result(host.run(VOLUMES), "ceph cluster", "success", "not tried without python3-rados")
    assert_result(host.run(DISKS), "ceph cluster", "failure", "Install python3-rados")
