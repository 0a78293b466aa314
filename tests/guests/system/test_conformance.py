"""The driver conformance suite on the libvirt driver with a system libvirtd and an unprivileged QEMU."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from kilonova.bus.guest import Image
from kilonova.virt import conformance
from kilonova.virt.conformance import Rule
from kilonova.virt.driver import Devices, Inventory, RemoteConsoles, Shares
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.virt.live_migration import LiveMigration
from tests.guests.cloud import output
from tests.guests.conformance_harness import NEED_LINUX, harness_for_rule
from tests.guests.system.harnesses import SystemHosts, system_hosts
from tests.guests.system.machines import QEMU_USER
from tests.support.processes import KILONOVA

pytestmark = pytest.mark.root

IN_CI = (Inventory, Devices, RemoteConsoles, LiveMigration)
RULES = [
    pytest.param(rule, id=rule.name, marks=() if rule.protocol in IN_CI else pytest.mark.full)
    for rule in conformance.RULES
    if rule.protocol != Shares  # they need an NFS server
]


@pytest.fixture(scope="module", params=["copied", pytest.param("shared", marks=pytest.mark.full)])
def hosts(request: pytest.FixtureRequest, qemu_cache: Path) -> Iterator[SystemHosts]:
    with system_hosts(qemu_cache, shared=request.param == "shared") as made:
        yield made


@pytest.fixture
def driver(hosts: SystemHosts) -> Iterator[LibvirtDriver]:
    with closing(hosts.driver()) as made:
        yield made
        assert hosts.clear(made) == []
    assert [machine.run(["ovs-vsctl", "list-ports", "br-int"]) for machine in hosts.machines] == ["fabric\n"] * 2


@pytest.mark.parametrize("rule", RULES)
def test_the_driver_keeps_the_rule(rule: Rule, hosts: SystemHosts, driver: LibvirtDriver) -> None:
    if rule.protocol in NEED_LINUX:  # fill the cache from the network in which the package mirror is
        output(["nsenter", f"--target={os.getppid()}", "--net", *KILONOVA, "image", "tiny", "--output", os.devnull])
    rule.check(harness_for_rule(rule, hosts, driver))


def test_an_unprivileged_qemu_gets_its_firmware_and_tpm_back(hosts: SystemHosts, driver: LibvirtDriver) -> None:
    image = Image(hosts.image.id, {"os_secure_boot": "required", "hw_tpm_version": "2.0"})
    spec = hosts.guest(image=image, config_drive=True)
    for keep in ("all", "nothing"):
        driver.start("one", spec, paused=True)
        assert hosts.machines[0].run(["ps", "-C", "qemu-system-x86_64", "-o", "user:32="]).split() == [QEMU_USER]
        driver.remove("one", spec.uuid, (), keep=keep)
