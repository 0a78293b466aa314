"""The libvirt driver keeps the rules of all drivers, on two hosts in a yard."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing

import pytest

from kilonova.virt import conformance
from kilonova.virt.conformance import Rule
from kilonova.virt.driver import Shares
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.yard.client import Yard
from kilonova.yard.libvirtd import Libvirtd
from tests.guests.benches import Hosts
from tests.guests.conformance_bench import NEED_LINUX, bench_for

RULES = [
    pytest.param(rule, id=rule.name, marks=pytest.mark.full if rule.protocol in NEED_LINUX else ())
    for rule in conformance.RULES
    if rule.protocol != Shares  # only root mounts
]


@pytest.fixture(scope="module")
def hosts(yard: Yard, libvirtd: Callable[[str], Libvirtd]) -> Hosts:
    return Hosts(yard, libvirtd, "one", "two")


@pytest.fixture
def driver(hosts: Hosts) -> Iterator[LibvirtDriver]:
    with closing(hosts.driver()) as made:
        yield made
        assert hosts.clear(made) == []


@pytest.mark.parametrize("rule", RULES)
def test_the_driver_keeps_the_rule(rule: Rule, hosts: Hosts, driver: LibvirtDriver) -> None:
    rule.check(bench_for(rule, hosts, driver))
