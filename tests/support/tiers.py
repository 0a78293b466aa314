"""A pytest plugin that puts each test into one of three tiers, and selects a tier with `--tier`.

A test is in the latest tier that its markers, its folder, its database server or the quarantine list give it.
"""

import os
from pathlib import Path

import pytest

from kilonova.virt.libvirt.host import python_binding

TIERS = ("fast", "integration", "full")
FOLDERS = {
    "tests/browser/": "integration",
    "tests/deploy/": "integration",
    "tests/faults/": "integration",
    "tests/guests/": "integration",
    "tests/kvm/": "full",
    "tests/openstack/test_one_guest.py": "integration",
    "tests/openstack/": "full",
    "tests/takeover/": "full",
    "tests/suites/installs/test_first_minute.py": "integration",
    "tests/suites/": "full",
}
"""The earliest tier of the tests in a folder. The first match counts."""
PROGRAMS = ("postgresql", "mariadb", "rabbitmq", "zsh", "fish")
"""Values of parameters that name a server, or another program that the first tier does without."""
TIMEOUTS = {"fast": 180, "integration": 600, "full": 3600}
"""Seconds after which a test fails, with its fixtures. A marker `timeout` overrides them."""
QUARANTINE = Path(__file__).parents[1] / "quarantine.txt"
MAX_QUARANTINED = 10
_TIER = pytest.StashKey[str]()


def read_quarantine(path):
    """Return the reason for each quarantined test, by node id. Raises UsageError for a list that breaks its rules."""
    lines = [line for line in path.read_text(encoding="utf-8").splitlines() if line.strip() and line[0] != "#"]
    reasons = {test.strip(): reason.strip() for test, _, reason in (line.partition("  # ") for line in lines)}
    for test, reason in reasons.items():
        if not reason:
            raise pytest.UsageError(f"{path.name}: {test} has no reason")
        if "::" not in test:
            raise pytest.UsageError(f"{path.name}: {test} is not the node id of one test")
    if len(reasons) > MAX_QUARANTINED:
        raise pytest.UsageError(f"{path.name} has {len(reasons)} tests, and may have at most {MAX_QUARANTINED}")
    return reasons


def needs_program(item):
    """Return whether a test needs the broker or one of PROGRAMS."""
    values = item.callspec.params.values() if hasattr(item, "callspec") else ()
    return "rabbit_url" in item.fixturenames or any(isinstance(value, str) and value in PROGRAMS for value in values)


def tier_of(item, quarantined):
    """Return the name of a test's tier."""
    tiers = ["fast", *(marker.name for marker in item.iter_markers() if marker.name in TIERS)]
    tiers += [tier for folder, tier in FOLDERS.items() if item.nodeid.startswith(folder)][:1]
    if needs_program(item):
        repeats_sqlite = "cloud_databases" in item.fixturenames and not item.get_closest_marker("locking")
        tiers.append("full" if repeats_sqlite else "integration")
    if item.nodeid in quarantined:
        tiers.append("full")
    return max(tiers, key=TIERS.index)


def get_tier(item):
    """Return the name of a collected test's tier."""
    return item.stash[_TIER]


def pytest_addoption(parser):
    parser.addoption("--tier", choices=TIERS, action="append", help="run only the tests of this tier (repeatable)")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """Give each test the timeout of its tier, and deselect the other tiers."""
    quarantined, wanted = read_quarantine(QUARANTINE), config.getoption("--tier") or TIERS
    selected, deselected = [], []
    for item in items:
        tier = item.stash[_TIER] = tier_of(item, quarantined)
        if not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(TIMEOUTS[tier]))
        (selected if tier in wanted else deselected).append(item)
    config.hook.pytest_deselected(items=deselected)
    items[:] = selected


def _refuse_binding(name):
    raise ImportError(f"the first tier of tests runs without {name}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    """Hide the bindings of libvirt and Ceph from the first tier, which must also pass on machines without them."""
    with pytest.MonkeyPatch.context() as patch:
        if get_tier(item) == "fast":
            patch.setattr(python_binding, "_load", _refuse_binding)
        return (yield)


def _refuse_skip(report):
    if report.skipped and os.environ.get("KILONOVA_TEST_NO_SKIPS") and isinstance(report.longrepr, tuple):
        report.outcome, report.longrepr = "failed", f"{report.longrepr[2]} (KILONOVA_TEST_NO_SKIPS is set)"
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    """With KILONOVA_TEST_NO_SKIPS, which CI sets, a test fails where a missing program or server would skip it."""
    return _refuse_skip((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    """The same for a whole module."""
    return _refuse_skip((yield))
