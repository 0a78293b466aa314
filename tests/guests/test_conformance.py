"""The libvirt driver keeps the rules of all drivers, on two hosts in a yard."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from tests.guests.cloud import KILONOVA, PATIENCE, eventually, output

from kilonova.core import ids
from kilonova.core.numa.topology import GuestCell, GuestTopology
from kilonova.core.numa.wire import guest_text
from kilonova.virt import conformance
from kilonova.virt.conformance import Bench, Rule
from kilonova.virt.driver import Passwords, Quiescing, Shares
from kilonova.virt.libvirt import domains
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.yard.client import Yard
from kilonova.yard.libvirtd import Libvirtd
from tests.guests import boot_sector
from tests.guests.benches import Hosts

CELL = GuestCell(0, cpuset=0, pcpuset=1, memory_mb=32, host_cell=0, pinning=((0, min(os.sched_getaffinity(0))),))
PINNED = guest_text(GuestTopology((CELL,), "dedicated"))
NEED_LINUX = [rule for rule in conformance.RULES if rule.protocol in (Passwords, Quiescing)]
OTHERS = [rule for rule in conformance.RULES if rule not in NEED_LINUX and rule.protocol != Shares]  # only root mounts


@pytest.fixture(scope="module")
def hosts(yard: Yard, libvirtd: Callable[[str], Libvirtd]) -> Hosts:
    return Hosts(yard, libvirtd, "one", "two")


@pytest.fixture
def driver(hosts: Hosts) -> Iterator[LibvirtDriver]:
    with closing(hosts.driver()) as made:
        yield made
        assert hosts.clear(made) == []


@pytest.fixture
def bench(hosts: Hosts, driver: LibvirtDriver) -> Bench:
    disk = hosts.volume()
    return Bench(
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
        booted=lambda server: eventually(lambda: boot_sector.READY in driver.console_output("one", server)),
    )


@pytest.mark.parametrize("rule", OTHERS, ids=lambda rule: rule.name)
def test_the_driver_keeps_the_rule(rule: Rule, bench: Bench) -> None:
    rule.check(bench)


@pytest.mark.long
@pytest.mark.parametrize("rule", NEED_LINUX, ids=lambda rule: rule.name)
def test_the_guest_agent_keeps_the_rule(
    rule: Rule, bench: Bench, hosts: Hosts, driver: LibvirtDriver, tmp_path: Path
) -> None:
    def booted(server: str) -> None:
        eventually(lambda: "state='connected'" in domains.get(driver.hypervisor("one"), server).XMLDesc())

    output([*KILONOVA, "image", "tiny", "--output", tmp_path / "tiny"])
    linux = hosts.images.add((tmp_path / "tiny").read_bytes(), "qcow2", hw_qemu_guest_agent="yes")
    rule.check(replace(bench, guest=lambda: hosts.guest(image=linux, memory_mb=192), booted=booted))
