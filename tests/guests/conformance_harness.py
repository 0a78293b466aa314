"""Builds the harness with which the conformance suite tests the libvirt driver on the hosts "one" and "two"."""

from __future__ import annotations

import os
from dataclasses import replace

from kilonova.core import ids
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.numa.topology import GuestCell, GuestTopology
from kilonova.virt.conformance import DriverHarness, Rule
from kilonova.virt.driver import Passwords, Quiescing
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.virt.libvirt.guest import domains
from tests.guests import boot_sector
from tests.guests.cloud import PATIENCE, output, wait_long
from tests.guests.harnesses import Hosts
from tests.support.processes import KILONOVA

CELL = GuestCell(0, cpuset=0, pcpuset=1, memory_mb=32, host_cell=0, pinning=((0, min(os.sched_getaffinity(0))),))
PINNED = dump_guest(GuestTopology((CELL,), "dedicated"))
NEED_LINUX = (Passwords, Quiescing)


def harness_for_rule(rule: Rule, hosts: Hosts, driver: LibvirtDriver) -> DriverHarness:
    """Return the harness for a rule. Its guests are boot sectors, unless the rule needs a guest agent."""

    def booted(server: str) -> None:
        wait_long(lambda: "state='connected'" in domains.get(driver.hypervisor("one"), server).XMLDesc())

    if rule.protocol not in NEED_LINUX:
        return _build_harness(hosts, driver)
    output([*KILONOVA, "image", "tiny", "--output", hosts.directory / "tiny"])
    linux = hosts.images.add((hosts.directory / "tiny").read_bytes(), "qcow2", hw_qemu_guest_agent="yes")
    return replace(_build_harness(hosts, driver), guest=lambda: hosts.guest(image=linux, memory_mb=192), booted=booted)


def _build_harness(hosts: Hosts, driver: LibvirtDriver) -> DriverHarness:
    disk = hosts.volume()
    return DriverHarness(
        driver,
        "one",
        lambda: hosts.guest(vifs=(hosts.port(),)),
        reopen=hosts.driver,
        disk=disk,
        moved_disk=hosts.volume(disk.volume_id),
        vif=hosts.port(),
        rescue_image=hosts.images.add(boot_sector.DISK),
        empty_image=ids.new_uuid,
        pinned=hosts.guest(numa_topology=PINNED),
        shut_down=lambda server: domains.get(driver.hypervisor("one"), server).shutdown(),
        patience=PATIENCE,
        peer=(driver, "two"),
        booted=lambda server: wait_long(lambda: boot_sector.READY in driver.console_output("one", server)),
    )
