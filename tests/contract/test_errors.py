"""Every error that Kilonova declares is provoked by a test, or stands here with the reason why none can do so.

`errors.txt` names the test of each error. `tests/provoked.py` checks that this test provokes it.
"""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

import kilonova
from kilonova.core.errors import KINDS, KilonovaError
from tests import provoked

UNREACHABLE: Final[dict[str, str]] = {
    "core.concurrency.threads.ProcessMustEnd": "it ends the process; see tests/unit/core/test_threads.py",
    "bus.interface.BrokerUnavailable": "a broker goes away below a service that runs: tests/deploy/test_broker_away.py",
    "core.errors.TryAgain": "the base of sql.transient_errors.TransientFailure",
    "workflows.engine.step.StepFailed": "the base of the errors with which steps fail",
}
"""Errors without a line in errors.txt, with the reason."""


def modules() -> Iterator[str]:
    """Every module of the package, without the scripts that only Alembic can import, and the one that needs privsep."""
    for module in pkgutil.walk_packages(kilonova.__path__, "kilonova."):
        if ".migrations" not in module.name and not module.name.endswith(".privileged.entrypoints"):
            yield module.name


def below(kind: type[KilonovaError]) -> Iterator[type[KilonovaError]]:
    for child in kind.__subclasses__():
        yield child
        yield from below(child)


@pytest.fixture(scope="module")
def declared() -> set[str]:
    """The names of all errors, without the kinds of `core.errors`."""
    for name in modules():
        importlib.import_module(name)
    ours = (kind for kind in below(KilonovaError) if kind.__module__.startswith("kilonova.") and kind not in KINDS)
    return {provoked.name_of(kind) for kind in ours}


def test_every_error_is_provoked_by_a_test(declared: set[str]) -> None:
    missing = sorted(declared - provoked.TESTS.keys() - UNREACHABLE.keys())
    assert missing == [], (
        "provoke each in a test; `pytest --provoked TEST` prints the line for tests/contract/errors.txt"
    )


def test_the_lists_name_errors_that_exist_once(declared: set[str]) -> None:
    assert sorted((provoked.TESTS.keys() | UNREACHABLE.keys()) - declared) == []
    assert sorted(provoked.TESTS.keys() & UNREACHABLE.keys()) == []


def test_the_tests_that_are_named_exist() -> None:
    """Names of tests with parameters are compared where their files were collected."""
    for test in provoked.TESTS.values():
        file, _, name = test.partition("::")
        assert f"def {name.partition('[')[0]}(" in Path(file).read_text(encoding="utf-8"), test
    files = {test.partition("::")[0] for test in provoked.collected}
    known = {test for test in provoked.TESTS.values() if test.partition("::")[0] in files}
    assert sorted(known - provoked.collected) == []
