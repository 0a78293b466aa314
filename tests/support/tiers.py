"""A pytest plugin that selects tests by their markers: a tier with `--tier`, a part of tools/parts.toml with `--part`.

A test is in the latest tier that its markers or the quarantine list give it.
"""

import os
from pathlib import Path

import pytest

from kilonova.virt.libvirt.host import python_binding
from tools.parts import PARTS, find_parts

TIERS = ("fast", "integration", "full")
PROGRAMS = ("postgresql", "mariadb", "rabbitmq", "zsh", "fish")
"""Markers for what `.ci/with-services` gives every part. A parameter with such a value marks its case."""
ENVIRONMENTS = {part.needs for part in PARTS.values()} - {""}
"""Markers for what only some parts provide. The one closest to the test counts."""
FOLDERS = {
    "tests/browser/": ("integration", "chromium"),
    "tests/deploy/": ("integration",),
    "tests/faults/": ("integration",),
    "tests/guests/": ("integration", "qemu"),
    "tests/kolla/": ("full", "kolla_ansible"),
    "tests/kvm/": ("full", "kvm"),
    "tests/openstack/test_one_guest.py": ("integration", "openstack"),
    "tests/openstack/": ("full", "openstack"),
    "tests/takeover/": ("full", "nova"),
    "tests/suites/installs/test_first_minute.py": ("integration",),
    "tests/suites/": ("full",),
}
"""Markers of all modules in a folder, which are known without importing it. The first match counts."""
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


def tier_of(item, quarantined):
    """Compute the name of a test's tier."""
    markers = {marker.name for marker in item.iter_markers()}
    if "full" in markers or item.nodeid in quarantined or ("repeats_sqlite" in markers and "locking" not in markers):
        return "full"
    return "integration" if markers & {"integration", *PROGRAMS, *ENVIRONMENTS} else "fast"


def get_tier(item):
    """Return the name of a collected test's tier."""
    return item.stash[_TIER]


def pytest_addoption(parser):
    parser.addoption("--tier", choices=TIERS, action="append", help="run only the tests of this tier (repeatable)")
    parser.addoption("--part", choices=PARTS, action="append", help="run only the tests of this part (repeatable)")


def pytest_configure(config):
    for name in sorted({*PROGRAMS, *ENVIRONMENTS}):
        config.addinivalue_line("markers", f"{name}: needs this program or environment; see tools/parts.toml")


def pytest_ignore_collect(collection_path, config):
    """Do not import a folder whose markers rule out the selected tiers or parts."""
    markers = FOLDERS.get(f"{os.path.relpath(collection_path, config.rootpath)}/")
    parts = [PARTS[name] for name in config.getoption("--part") or ()]
    if markers and config.getoption("--tier") == ["fast"]:
        return True
    if markers and parts and ENVIRONMENTS.intersection(markers) and not any(part.needs for part in parts):
        return True
    return None


def pytest_collectstart(collector):
    """Give a module the markers of its folder."""
    if isinstance(collector, pytest.Module):
        for name in next((names for path, names in FOLDERS.items() if collector.nodeid.startswith(path)), ()):
            collector.add_marker(name)


def pytest_itemcollected(item):
    """Mark a case whose parameter names a program."""
    for value in item.callspec.params.values() if hasattr(item, "callspec") else ():
        if isinstance(value, str) and value in PROGRAMS:
            item.add_marker(value)


def _find_parts(item):
    """Return the names of the parts that run a test. Raises UsageError if there is none."""
    needs = ["", *(mark.name for node in item.listchain() for mark in node.own_markers if mark.name in ENVIRONMENTS)]
    parts = find_parts(item.nodeid.partition("::")[0], get_tier(item), needs[-1])
    if not parts:
        raise pytest.UsageError(f"No part in tools/parts.toml runs {item.nodeid} ({get_tier(item)}, {needs[-1]})")
    return parts


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """Give each test the timeout of its tier, and deselect the other tiers and parts."""
    tiers, parts = config.getoption("--tier") or TIERS, set(config.getoption("--part") or PARTS)
    quarantined, selected, deselected = read_quarantine(QUARANTINE), [], []
    for item in items:
        tier = item.stash[_TIER] = tier_of(item, quarantined)
        if not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(TIMEOUTS[tier]))
        (selected if _find_parts(item) & parts and tier in tiers else deselected).append(item)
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
