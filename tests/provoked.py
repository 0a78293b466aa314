"""Checks that the tests named in `contract/errors.txt` provoke the errors that it says.

Each line of that list has an error class and a test. While the test runs, the errors that Kilonova's code makes in this
process are recorded, in all threads. `pytest --provoked TEST` prints the lines for a test.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from typing import Any, Final

import pytest

from kilonova.core.errors import KilonovaError


def name_of(kind: type[KilonovaError]) -> str:
    """An error's name in the list: its class with its module, without the package."""
    return f"{kind.__module__}.{kind.__qualname__}".removeprefix("kilonova.")


def _read() -> dict[str, str]:
    lines = (Path(__file__).parent / "contract/errors.txt").read_text(encoding="utf-8").splitlines()
    pairs = (line.split(maxsplit=1) for line in lines if line and not line.startswith("#"))
    return {error: test for error, test in pairs}  # noqa: C416  # mypy needs to see pairs


TESTS: Final = _read()
"""The test that provokes each error: name to node id."""
collected: set[str] = set()
"""The node ids of this run, before any were deselected. Empty if single tests were named or repeated."""


@contextmanager
def _recorded() -> Iterator[set[str]]:
    """The errors that Kilonova's code makes in this process meanwhile, and not a test."""
    seen: set[str] = set()
    plain = KilonovaError.__init__

    def recording(error: KilonovaError, text: str | None = None, /, **details: Any) -> None:
        frame: FrameType | None = sys._getframe(1)
        while frame is not None and frame.f_locals.get("self") is error:  # the class has an __init__ of its own
            frame = frame.f_back
        if frame is not None and frame.f_globals["__name__"].startswith("kilonova."):
            seen.add(name_of(type(error)))
        plain(error, text, **details)

    KilonovaError.__init__ = recording  # type: ignore[method-assign]
    try:
        yield seen
    finally:
        KilonovaError.__init__ = plain  # type: ignore[method-assign]


def pytest_addoption(parser: pytest.Parser) -> None:
    """The option that helps to write the list."""
    parser.addoption("--provoked", action="store_true", help="print which errors the tests provoke")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Remember the tests, so that one that the list names and that is gone can be noticed."""
    if not config.getoption("lf", False) and not any("::" in argument for argument in config.args):
        collected.update(item.nodeid for item in items)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Fail a test that does not provoke an error for which the list names it."""
    wanted = {error for error, test in TESTS.items() if test == item.nodeid}
    if os.environ.get("KILONOVA_TEST_OPENSTACK"):  # the contract cases run against the real services
        wanted = {error for error in wanted if not error.startswith("embedded.")}
    show = item.config.getoption("--provoked")
    if not wanted and not show:
        return (yield)
    with _recorded() as seen:
        result = yield
    if show:
        item.user_properties.append(("provoked", sorted(seen)))
    assert wanted <= seen, f"tests/contract/errors.txt says that this test provokes {', '.join(wanted - seen)}"
    return result


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Print the lines that `--provoked` asks for."""
    for report in terminalreporter.stats.get("passed", ()):
        for name, errors in report.user_properties:
            for error in errors if name == "provoked" else ():
                terminalreporter.write_line(f"{error}  {report.nodeid}")
