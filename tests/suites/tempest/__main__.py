"""Runs tempest's tests of the Compute API and its scenarios against a new cloud.

It compares the results with docs/compatibility/tempest.md.

    python -m tests.suites.tempest                      all of them
    python -m tests.suites.tempest --short              some of each kind, for every change
    python -m tests.suites.tempest test_flavors         those whose names match a regular expression

It exits with 1 when a test does not pass that is not in the document, or passes although it is.
"""

from __future__ import annotations

import argparse
import json
import re
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from tests import exchanges
from tests.suites.environment import guarded
from tests.suites.tempest.cloud import cloud

ROOT: Final = Path(__file__).resolve().parents[3]
PROGRAMS: Final = ROOT / ".venv-suites" / "bin"
DOCUMENT: Final = ROOT / "docs/compatibility/tempest.md"
NAMES: Final = r"^tempest\.(api\.compute\.|(?=scenario\.|serial_tests\.))"
"""How the names of the tests begin. The document leaves this part out."""
NOT_RUN: Final = "## Scenarios that are not run"
"""The heading of the document's last table, whose tests would wait for minutes for a guest."""
SHORT: Final = (
    r"^tempest\.api\.compute\."
    r"(flavors|keypairs|limits|security_groups|.*test_(aggregates|quotas|servers_negative|server_tags))"
)
"""Tests that need little time: see `--short`."""
_BY_CLASS = r"(?!neutron_tempest_plugin\.api\.test_routers\.Routers(IpV6)?Test\.)([^.]*\.)*"
"""The tests of a class run in one process, because they may use the same VLAN.

Two classes are spread: each keeps 11 routers in its project, and Neutron's default quota is 10.
"""


@dataclass(frozen=True)
class Result:
    """A test's result. status: success, fail or skip. why: the traceback, or the reason for skipping."""

    status: str
    why: str

    def __str__(self) -> str:
        return f"{self.status}: {self.why.strip().splitlines()[-1][:300] if self.why.strip() else 'not run'}"


def main(words: Sequence[str] | None = None) -> int:
    """Run the tests and print a report; the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.suites.tempest", description="Run tempest.")
    parser.add_argument("regex", nargs="?", default="", help="part of the names of tests")
    parser.add_argument("--short", action="store_true", help="some tests of each kind")
    parser.add_argument("--processes", type=int, default=2)
    arguments = parser.parse_args(words)
    regex = SHORT if arguments.short else arguments.regex
    exchanges.record()
    with tempfile.TemporaryDirectory() as place, cloud(Path(place)) as folder:
        left_out = exceptions(DOCUMENT.read_text(encoding="utf-8").partition(NOT_RUN)[2], "simulated")
        results = run(folder, f"(?=.*(?:{regex})){NAMES}(?!{'|'.join(left_out)})", arguments.processes)
    keep_tracebacks(results, "tempest.txt")
    return report(results, "simulated")


def report(results: Mapping[str, Result], run_name: str) -> int:
    """Print what differs from the document's rows for a run, and the totals; the exit code."""
    wrong = compare(results, exceptions(DOCUMENT.read_text(encoding="utf-8"), run_name))
    for line in wrong:
        print(line)
    counted = Counter(result.status for result in results.values())
    print(f"{counted['success']} passed, {counted['fail']} failed, {counted['skip']} skipped; {len(wrong)} unexpected")
    return 1 if wrong or not results else 0


def keep_tracebacks(results: Mapping[str, Result], file_name: str) -> None:
    """Write each result with its traceback to a file in build/."""
    (ROOT / "build").mkdir(exist_ok=True)
    texts = (f"== {name}: {result.status}\n{result.why}\n" for name, result in sorted(results.items()))
    (ROOT / "build" / file_name).write_text("".join(texts), encoding="utf-8")


def run(folder: Path, chosen: str, processes: int) -> dict[str, Result]:
    """Run the tests whose names match `chosen`; their results by name. folder: has tempest.conf."""
    environment = guarded(TEMPEST_CONFIG_DIR=folder, OS_TEST_TIMEOUT="300")
    (package,) = PROGRAMS.parent.glob("lib/python3*/site-packages")
    stestr: list[str | Path] = [
        PROGRAMS / "stestr",
        f"--group-regex={_BY_CLASS}",
        "--test-path",
        package / "tempest/test_discover",
        "--top-dir",
        package,
    ]

    def call(*command: str | Path, given: bytes | None = None) -> bytes:
        return subprocess.run(command, cwd=folder, env=environment, input=given, stdout=subprocess.PIPE).stdout

    call(*stestr, "init")
    names = {_name(line) for line in call(*stestr, "list", chosen).decode().splitlines() if re.match(chosen, line)}
    stream = call(*stestr, "run", "--subunit", "--concurrency", str(processes), chosen)
    lines = call(PROGRAMS / "python", Path(__file__).with_name("read_results.py"), given=stream).splitlines()
    rows = [json.loads(line) for line in lines]
    return by_test(names, {_name(row["test"]): Result(row["status"], row["why"]) for row in rows})


def _name(test: str) -> str:
    """A test's name without its tags, which follow in brackets."""
    return test.partition("[")[0]


def by_test(names: Iterable[str], told: Mapping[str, Result]) -> dict[str, Result]:
    """The result of each test: its own, or that of its class, whose preparation failed or skipped all of them."""
    unknown = Result("fail", "")
    return {name: told.get(name) or told.get(f"setUpClass ({name.rpartition('.')[0]})", unknown) for name in names}


def exceptions(text: str, run_name: str) -> list[str]:
    """The names of tests, or patterns, that the document's tables list for a run."""
    return re.findall(rf"^\| `([\w.*]+)` \| [a-z, ]*\b{run_name}\b[a-z, ]*\| \w", text, re.MULTILINE)


def compare(results: Mapping[str, Result], patterns: Sequence[str]) -> list[str]:
    """A line for each result that differs from the document."""
    lines = []
    for name, result in sorted(results.items()):
        short = re.sub(NAMES, "", name)
        listed = next((pattern for pattern in patterns if fnmatchcase(short, pattern)), None)
        if result.status != "success" and listed is None:
            lines.append(f"{short}: {result}")
        elif result.status == "success" and listed is not None:
            lines.append(f"{short} passes: take {listed} out of the document")
    return lines


if __name__ == "__main__":
    sys.exit(main())
