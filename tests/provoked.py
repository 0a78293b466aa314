"""Checks that each error in `contract/errors.txt` is provoked by some test.

As a pytest plugin, it appends the errors that Kilonova's code creates to the file that KILONOVA_TEST_PROVOKED names.
`python -m tests.provoked FILE...` fails for errors that are in none of the files.
"""

import argparse
import os
import sys
from functools import wraps
from pathlib import Path

import pytest

from kilonova.core.errors import KilonovaError
from tests.support.tables import read_table

TABLE = Path(__file__).parent / "contract/errors.txt"
UNREACHABLE = {
    "core.concurrency.threads.ProcessMustEnd": "it ends the process; see tests/unit/core/test_threads.py",
    "bus.interface.BrokerUnavailable": "a broker goes away below a service that runs: tests/deploy/test_broker_away.py",
    "core.errors.TryAgain": "the base of sql.transient_errors.TransientFailure",
    "workflows.engine.step.StepFailed": "the base of the errors with which steps fail",
}
"""Errors that no test can provoke in its own process, with the reason."""
LAST_TIER = {
    "compute.ha.recoveries.RecoveryConflict",
    "compute.servers.live_migration.LiveMigrationChecksTimeout",
    "compute.servers.network.interfaces.InterfaceAttachTimeout",
    "placement.errors.MethodNotAllowed",
    "workflows.steps.request_guard.RequestLost",
}
"""Errors that only `make test-full` has to provoke."""


def name_of(kind):
    """Return an error's name in the table: its class with its module, without the package."""
    return f"{kind.__module__}.{kind.__qualname__}".removeprefix("kilonova.")


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop():
    """Record the errors that Kilonova's code creates in this process. Those that a test creates do not count."""
    path = os.environ.get("KILONOVA_TEST_PROVOKED")
    if not path:
        return (yield)
    seen, plain = set(), KilonovaError.__init__

    @wraps(plain)  # the check of released interfaces reads its code
    def recording(error, text=None, /, **details):
        frame = sys._getframe(1)
        while frame.f_code.co_name == "__init__" and frame.f_locals.get("self") is error:
            frame = frame.f_back
        if frame.f_globals.get("__name__", "").startswith("kilonova."):
            seen.add(type(error))
        plain(error, text, **details)

    KilonovaError.__init__ = recording
    try:
        return (yield)
    finally:
        KilonovaError.__init__ = plain
        with open(path, "ab", buffering=0) as file:  # one write, so that workers do not mix
            file.write("".join(f"{name_of(kind)}\n" for kind in tuple(seen)).encode())


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.provoked", description=__doc__)
    parser.add_argument("--full", action="store_true", help="the files include those of the last tier")
    parser.add_argument("files", nargs="+", type=Path)
    arguments = parser.parse_args()
    seen = {name for file in arguments.files for name in file.read_text(encoding="utf-8").split()}
    missing = read_table(TABLE).keys() - seen - UNREACHABLE.keys() - (set() if arguments.full else LAST_TIER)
    if missing:
        sys.exit("\n  ".join(["No test has provoked these errors. Write one for each:", *sorted(missing)]))


if __name__ == "__main__":
    main()
