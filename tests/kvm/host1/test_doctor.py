"""`kilonova doctor` on a host with real faults."""

from tests.support.doctor import assert_named, faults

HELPER = "/etc/apparmor.d/usr.lib.libvirt.virt-aa-helper"
CHANGES = """
[DEFAULT]
instances_path = /dev/shm
[libvirt]
cpu_mode = custom
cpu_models = Skylake-Server
rbd_secret_uuid = 5b1e6a52-7c0d-4f39-9a44-0c6f1d2e8b73
"""


def test_each_fault_is_named_and_nothing_else(host):
    host.run(f"grep -v 'include.*<local/' {HELPER} | apparmor_parser --replace --skip-cache")
    host.run("systemctl stop iscsid.socket iscsid")
    try:
        checks = host.doctor(changes=CHANGES)
    finally:
        host.run(f"apparmor_parser --replace --skip-cache {HELPER}; systemctl start iscsid.socket")
    assert_named(checks, "apparmor: instances_path", "failure", "Add `/dev/shm/_base/* r,`")
    assert_named(checks, "apparmor: nfs_mount_point_base", "warning", "apparmor_parser -r")
    assert "not loaded" in checks["apparmor: nfs_mount_point_base"]["details"]
    assert_named(checks, "O_DIRECT", "warning", "disk_cachemodes")
    assert_named(checks, "cpu models", "failure", "cpu_models")
    assert_named(checks, "initiator", "warning", "iscsid")
    assert_named(checks, "ceph secret", "failure", "rbd_secret_uuid")
    assert len(faults(checks)) == 6, checks
    assert [checks[name]["result"] for name in ("kvm", "barbican")] == ["success", "success"]
