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


def parse_arguments(package):
    parser = argparse.ArgumentParser(prog=f"python -m {package}", description="Run tempest with logins.")
    parser.add_argument("modules", nargs="?", default="", help="a regular expression for the names of modules")
    parser.add_argument("tests", nargs="?", default="", help="a regular expression for the names of tests")
    parser.add_argument("--resume", action="store_true", help="leave out the tests that have passed in earlier runs")
    parser.add_argument("--processes", type=int, default=2)
    return parser.parse_args()


def main() -> int:
    """Run the tests and print a report; the exit code."""
    arguments = parse_arguments(__package__)
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir(parents=True)
    earlier = RESULTS.read_text().splitlines(keepends=True) if arguments.resume and RESULTS.exists() else []
    RESULTS.write_text("".join(line for line in earlier if json.loads(line)["status"] != "fail"))
    (FOLDER / "kilonova.conf").write_text(scheduler_config())
    options = ("--hosts=2", f"--public-cidr={suite.PUBLIC}", f"--config-file={FOLDER}/kilonova.conf")
    with running(FOLDER / "state", *options) as cloud, ThreadPoolExecutor(arguments.processes) as pool:
        suite.configure(cloud, FOLDER)
        modules = [name for name in suite.modules() if re.search(arguments.modules, name)]
        passed = [name for name, result in read_results(RESULTS).items() if result.status == "success"]
        list(pool.map(partial(_run, cloud, arguments.tests, passed), modules))
    return report(read_results(RESULTS), "qemu")


def _run(cloud: GuestCloud, regex: str, passed: Collection[str], module: str) -> None:
    for row in suite.run(cloud, FOLDER, module, regex, [name for name in passed if name.startswith(module)]):
        record(RESULTS, row)


def record(path, row):
    with path.open("a") as file:
        file.write(json.dumps(row) + "\n")
    print("{status:<8}{seconds:>4} s  {test}".format(**row), flush=True)


def read_results(path):
    """The last result of each test."""
    rows = map(json.loads, path.read_text().splitlines())
    return {row["test"]: Result(row["status"], row["why"]) for row in rows}


if __name__ == "__main__":
    sys.exit(main())
