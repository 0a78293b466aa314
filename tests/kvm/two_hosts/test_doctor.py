"""`kilonova doctor` on the hosts, as their agents' users, and its test of both hosts from the controller."""

import json

from tests.kvm.hosts import AGENT_FILE, in_parallel
from tests.openstack.access import ETC
from tests.support.doctor import assert_named, doctor, faults

HELPER = "/etc/apparmor.d/usr.lib.libvirt.virt-aa-helper"
USERS = {"host1": "root", "host2": "kilonova"}


def examine(host, changes=""):
    """Return the checks by name. changes: the text of a file that is read last."""
    host.run("install -m 644 /dev/null /run/changes.conf")
    host.append("/run/changes.conf", changes)
    options = f"--format json --timeout 300 --config-file {AGENT_FILE} --config-file /run/changes.conf"
    report = host.run(f"cd /; runuser -u {USERS[host.name]} -- kilonova doctor {options} || true")
    return {check["check"]: check for check in json.loads(report)["checks"]}


def test_hosts_that_follow_the_manual_are_healthy(hosts):
    for checks in in_parallel(examine, hosts):
        assert faults(checks) == {}, [checks[name] for name in faults(checks)]
        assert {"kvm", "apparmor: instances_path", "O_DIRECT", "cpu models", "initiator", "barbican"} <= set(checks)


def test_the_faults_of_a_host_are_named(hosts):
    changes = """[DEFAULT]\ninstances_path = /dev/shm
[libvirt]\ncpu_mode = custom\ncpu_models = Skylake-Server\nrbd_secret_uuid = 5b1e6a52-7c0d-4f39-9a44-0c6f1d2e8b73"""

    def examine_broken(host):
        host.run(f"apparmor_parser --replace --skip-cache <(grep -v 'include.*<local/' {HELPER})")
        host.run("systemctl stop iscsid.socket iscsid")
        try:
            return examine(host, changes)
        finally:
            host.run(f"apparmor_parser --replace {HELPER}; systemctl start iscsid.socket")

    for checks in in_parallel(examine_broken, hosts):
        assert_named(checks, "apparmor: instances_path", "failure", "Add `/dev/shm/_base/* r,`")
        assert_named(checks, "apparmor: nfs_mount_point_base", "warning", "apparmor_parser -r")
        assert "not loaded" in checks["apparmor: nfs_mount_point_base"]["details"]
        assert_named(checks, "O_DIRECT", "warning", "disk_cachemodes")
        assert_named(checks, "cpu models", "failure", "cpu_models")
        assert_named(checks, "initiator", "warning", "iscsid")
        assert_named(checks, "ceph secret", "failure", "rbd_secret_uuid")


def test_the_test_of_both_hosts_finds_only_the_unsafe_live_migration(project, hosts, tmp_path):
    for host in hosts:
        host.await_enabled()
    checks = doctor(tmp_path, [ETC / "kilonova.conf"], "", "--hosts=host1,host2", "--volume-type=iscsi")
    assert faults(checks) == {"host1: live migration": "failure"}, [checks[name] for name in faults(checks)]
    assert "CPU" in checks["host1: live migration"]["details"]
    assert len([name for name in checks if name.startswith(("host1: ", "host2: "))]) == 12
    assert project.admin.compute.get("/servers?all_tenants=1")["servers"] == []
    assert project.admin.volume.get("/volumes?all_tenants=1")["volumes"] == []
