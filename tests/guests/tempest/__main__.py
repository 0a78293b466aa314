"""Runs tempest with logins against a new cloud with QEMU guests.

It compares the results with docs/compatibility/tempest.md.

It exits with 1 when a test does not pass that is not in the document, or passes although it is.
"""

from __future__ import annotations

import argparse
import json
import re
import shutil
import sys
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from tests.guests.cloud import GuestCloud, running
from tests.guests.tempest import suite
from tests.suites.tempest.__main__ import ROOT, Result, report
from tests.suites.tempest.cloud import scheduler_config

FOLDER: Final = ROOT / "build/guests/tempest"
RESULTS: Final = ROOT / "build/guests/tempest.jsonl"


def main() -> int:
    """Run the tests and print a report; the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.guests.tempest", description="Run tempest with logins.")
    parser.add_argument("modules", nargs="?", default="", help="a regular expression for the names of modules")
    parser.add_argument("tests", nargs="?", default="", help="a regular expression for the names of tests")
    parser.add_argument("--resume", action="store_true", help="leave out the tests that have passed in the last run")
    parser.add_argument("--processes", type=int, default=2)
    arguments = parser.parse_args()
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir(parents=True)
    earlier = RESULTS.read_text().splitlines(keepends=True) if arguments.resume and RESULTS.exists() else []
    RESULTS.write_text("".join(line for line in earlier if json.loads(line)["status"] != "fail"))
    (FOLDER / "kilonova.conf").write_text(scheduler_config())
    options = ("--hosts=2", f"--public-cidr={suite.PUBLIC}", f"--config-file={FOLDER}/kilonova.conf")
    with running(FOLDER / "state", *options) as cloud, ThreadPoolExecutor(arguments.processes) as pool:
        suite.configure(cloud, FOLDER)
        modules = [name for name in suite.modules() if re.search(arguments.modules, name)]
        passed = [name for name, result in _results().items() if result.status == "success"]
        list(pool.map(partial(_run, cloud, arguments.tests, passed), modules))
    return report(_results(), "qemu")


def _run(cloud: GuestCloud, regex: str, passed: Collection[str], module: str) -> None:
    for row in suite.run(cloud, FOLDER, module, regex, [name for name in passed if name.startswith(module)]):
        with RESULTS.open("a") as file:
            file.write(json.dumps(row) + "\n")
        print("{status:<8}{seconds:>4} s  {test}".format(**row), flush=True)


def _results() -> dict[str, Result]:
    rows = map(json.loads, RESULTS.read_text().splitlines())
    return {row["test"]: Result(row["status"], row["why"]) for row in rows}


if __name__ == "__main__":
    sys.exit(main())
