"""`kilonova doctor --hosts` between unequal CPUs."""

from tests.openstack.access import ETC
from tests.support.doctor import doctor, faults


def test_the_test_of_both_hosts_finds_only_the_unsafe_live_migration(project, hosts, tmp_path):
    for host in hosts:
        host.await_enabled()
    checks = doctor(tmp_path, [ETC / "kilonova.conf"], "", "--hosts=host1,host2", "--volume-type=iscsi")
    assert faults(checks) == {"host1: live migration": "failure"}, [checks[name] for name in faults(checks)]
    assert "CPU" in checks["host1: live migration"]["details"]
    assert len([name for name in checks if name.startswith(("host1: ", "host2: "))]) == 12
    assert project.admin.compute.get("/servers?all_tenants=1&name=kilonova-doctor")["servers"] == []
    assert project.admin.volume.get("/volumes?all_tenants=1&name=kilonova-doctor")["volumes"] == []
