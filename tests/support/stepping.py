"""A pytest plugin that runs each test either on a Stepper and its clock, or with threads and the real clock.

The stepped tests of a module share one Stepper, because they share the module's fixtures.
"""

import itertools
import sqlite3
import time
import zlib
from collections import defaultdict
from contextlib import ExitStack
from datetime import UTC, timedelta
from unittest import mock

import pytest
import sqlalchemy as sa

from kilonova.core import clock, ids
from kilonova.core.concurrency import runtime
from kilonova.sql.database_clock import SharedClock
from tests.support.clock import AdjustableClock
from tests.support.seeds import RANDOM
from tests.support.stepper import Stepper
from tests.support.tiers import get_tier, tier_of

_UPTIME = 100_000.0  # seconds: no real monotonic clock starts at 0
_BEHIND = 60.0  # seconds, so that a test that compares with the real time fails always, not by chance
_SLOW = pytest.StashKey[bool]()
_REPLACED = {
    "kilonova.conf.load._detect_my_ip": lambda: "127.0.0.1",  # these two would open a socket
    "kilonova.virt.simulated.console_server.ConsoleServer.get_port": lambda _self: 5900,
    "kilonova.embedded.identity.passwords._COST": 16,  # as in lab clouds
}
_case_numbers = defaultdict(itertools.count)  # by marker
_installed = ExitStack()
_steppers = []  # at most one


def get_stepper():
    """Return the Stepper of the current test, or None if it runs with threads."""
    return _steppers[0] if _steppers else None


def is_stepped(item):
    """Return whether a test runs without threads."""
    return item.stash.get(_SLOW, False) or (get_tier(item) == "fast" and not item.get_closest_marker("smoke"))


@pytest.hookimpl(trylast=True)
def pytest_itemcollected(item):
    """Move slow tests to the second tier, except for a sample. They stay stepped, unless they need more than time."""
    if item.config.getoption("--tier") == ["fast"] and item.config.args_source == item.config.ArgsSource.ARGS:
        return  # `make test ARGS=PATH` runs all stepped tests of that path
    slow = min(item.iter_markers("slow"), key=lambda mark: "sample" in mark.kwargs, default=None)
    if slow and (slow.args or slow.kwargs.keys() - {"sample"}):
        raise pytest.UsageError(f"{item.nodeid}: write slow or slow(sample=N)")
    if slow and tier_of(item, ()) == "fast":
        number = next(_case_numbers[id(slow)])
        if "sample" not in slow.kwargs or number % slow.kwargs["sample"]:
            item.stash[_SLOW] = True
            item.add_marker("integration")


@pytest.fixture
def fake_clock():
    """An AdjustableClock for the code that this test calls. Unlike `advance`, moving it runs no background work."""
    adjustable = AdjustableClock()
    adjustable.start = max(adjustable.start, clock.SystemClock().utcnow())  # Keystone's libraries read the real time
    with clock.use(adjustable):
        yield adjustable


def pytest_generate_tests(metafunc):
    if metafunc.definition.get_closest_marker("also_with_threads"):
        metafunc.fixturenames.append("variant")
        metafunc.parametrize("variant", ["stepped", pytest.param("threads", marks=pytest.mark.integration)])


def pytest_collection_modifyitems(items):
    """Drop the stepped variant of a case on a database server: it would repeat the one with threads."""
    items[:] = [item for item in items if is_stepped(item) or "stepped" not in item.name.partition("[")[2]]


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    if is_stepped(item) and not _steppers:
        start = clock.utcnow().replace(microsecond=0) - timedelta(seconds=_UPTIME + _BEHIND)
        stepper = Stepper(AdjustableClock(start, seconds=_UPTIME, tick=1e-5))
        stepper.clock.sleep = stepper.advance
        _steppers.append(stepper)
        _installed.callback(_steppers.clear)
        _installed.callback(clock.install, clock.install(stepper.clock))
        _installed.enter_context(runtime.use(stepper))
        for name, value in _REPLACED.items():
            _installed.enter_context(mock.patch(name, value))
        _installed.callback(ids.seed, None)
    if _steppers and not RANDOM:
        ids.seed(zlib.crc32(item.nodeid.encode()))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item, nextitem):
    """End the module's fixtures, then its Stepper, then the session's. A test of the other kind gets new ones."""
    if nextitem is None or nextitem.path != item.path or is_stepped(nextitem) != is_stepped(item):
        keep_only = item.session._setupstate.teardown_exact
        try:
            with _installed:
                keep_only(item.getparent(pytest.Module).parent)
        finally:
            keep_only(nextitem)


def _get_julian_day(_now):
    now = _steppers[0].clock.utcnow().replace(tzinfo=UTC).timestamp() if _steppers else time.time()
    return 2440587.5 + now / 86400


def _use_test_clock(connection, _record):
    if isinstance(connection, sqlite3.Connection):
        connection.create_function("julianday", 1, _get_julian_day)


def _start_until_module_ends(shared, start=SharedClock.start):
    """A WSGI application never stops its clock, which later tests would then read."""
    _installed.callback(shared.stop)
    start(shared)


def pytest_configure():
    """Leases and deadlines follow the database's clock, so SQLite gets the test's."""
    sa.event.listen(sa.pool.Pool, "connect", _use_test_clock)
    SharedClock.start = _start_until_module_ends
