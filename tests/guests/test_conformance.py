"""The driver conformance suite on the libvirt driver, with two hosts in a rootless namespace."""

from __future__ import annotations

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest

from kilonova.core.errors import KilonovaError
from kilonova.virt import conformance
from kilonova.virt.conformance import Rule
from kilonova.virt.driver import Shares
from kilonova.virt.libvirt.driver import LibvirtDriver
from tests.guests.conformance_harness import NEED_LINUX, harness_for_rule
from tests.guests.harnesses import Hosts

RULES = [
    pytest.param(rule, id=rule.name, marks=pytest.mark.full if rule.protocol in NEED_LINUX else ())
    for rule in conformance.RULES
    if rule.protocol != Shares  # only root mounts
]
HOSTS = "one", "two"


@pytest.fixture
def driver(hosts: Hosts) -> Iterator[LibvirtDriver]:
    with closing(hosts.driver()) as made:
        yield made
        assert hosts.clear(made) == []


@pytest.mark.parametrize("rule", RULES)
def test_the_driver_keeps_the_rule(rule: Rule, hosts: Hosts, driver: LibvirtDriver) -> None:
    rule.check(harness_for_rule(rule, hosts, driver))


@pytest.mark.full
def test_nothing_is_left_whenever_a_removal_comes_during_a_start(hosts: Hosts, driver: LibvirtDriver) -> None:
    def start(spec):
        with suppress(KilonovaError):
            driver.start("one", spec)

    with ThreadPoolExecutor(1) as pool:
        for step in range(120):
            spec = hosts.guest(vifs=(hosts.port(),))
            starting = pool.submit(start, spec)
            time.sleep(0.0001 * 1.075**step)  # up to half a second
            driver.remove("one", spec.uuid, ())
            starting.result()
            driver.remove("one", spec.uuid, ())
            assert hosts.clear(driver) == [], step
