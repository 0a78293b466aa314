"""Open vSwitch has the outbound limit of a tap, however its guest got there.

The userspace datapath of these hosts reads packets before they are policed, so the test cannot measure traffic.
"""

from __future__ import annotations

import pytest
from msgspec import structs

from kilonova.virt.libvirt.network import bandwidth
from tests.guests.host_pairs import LiveMigrationRun, paired
from tests.guests.system.harnesses import system_hosts

pytestmark = pytest.mark.root

FLAVOR = {"extra_specs": {"quota:vif_outbound_average": "250", "quota:vif_outbound_burst": "128"}}


def check_limit(host, port):
    columns = "ingress_policing_rate", "ingress_policing_burst"
    assert host.run(["ovs-vsctl", "get", "Interface", host.get_tap_name(port.id), *columns]).split() == ["2000", "1024"]


def test_the_limit_holds_after_each_way_to_start_a_port(qemu_cache):
    with system_hosts(qemu_cache, shared=True) as hosts, paired(hosts.driver()) as pair:
        driver, first, second = pair.driver, hosts.port(), hosts.port()
        one, spec = driver.hypervisor("one"), pair.boot(hosts.guest(flavor=FLAVOR, vifs=(first,)))
        check_limit(one, first)
        for target in ("suspended", "shutdown"):
            driver.power("one", spec.uuid, target, 0)
            driver.power("one", spec.uuid, "running", 0)
            check_limit(one, first)
        driver.attach("one", spec.uuid, second)
        check_limit(one, second)
        one.run(["ovs-vsctl", "set", "Interface", one.get_tap_name(first.id), "ingress_policing_rate=0"])
        bandwidth.repair(one)
        check_limit(one, first)
        LiveMigrationRun(pair, structs.replace(spec, vifs=(first, second))).prepare().finish()
        for port in (first, second):
            check_limit(driver.hypervisor("two"), port)
