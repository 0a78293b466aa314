"""Runs tempest with logins on the controller of tests/openstack/cloud.

It compares the results with docs/compatibility/tempest.md.

It exits with 1 when a test does not pass that is not in the document, or passes although it is.
"""

import argparse
import json
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from tests.guests.tempest import suite
from tests.openstack.tempest import settings
from tests.suites.environment import guarded
from tests.suites.tempest.__main__ import PROGRAMS, ROOT, Result, report

FOLDER = ROOT / "build/openstack/tempest"
RESULTS = ROOT / "build/openstack/tempest.jsonl"
SCENARIOS = (
    "server_basic_ops", "minimum_basic", "volume_boot_pattern", "stamp_pattern", "snapshot_pattern", "shelve_instance",
    "instances_with_cinder_volumes", "server_volume_attachment", "volume_migrate_attached", "volume_backup_restore",
    "encrypted_cinder_volumes",
)  # fmt: skip


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.openstack.tempest", description="Run tempest with logins.")
    parser.add_argument("modules", nargs="?", default="", help="a regular expression for the names of modules")
    parser.add_argument("tests", nargs="?", default="", help="a regular expression for the names of tests")
    parser.add_argument("--resume", action="store_true", help="leave out the tests that have passed in earlier runs")
    parser.add_argument("--processes", type=int, default=2)
    arguments = parser.parse_args()
    settings.configure(FOLDER)
    if not arguments.resume:
        RESULTS.unlink(missing_ok=True)
    RESULTS.touch()
    modules = [f"tempest.scenario.test_{name}" for name in SCENARIOS]
    modules += [name for name in suite.modules() if name.startswith("tempest.api.")]
    chosen = [name for name in modules if re.search(arguments.modules, name)]
    with ThreadPoolExecutor(arguments.processes) as pool:
        list(pool.map(partial(_run, arguments.tests), chosen))
    return report(_results(), "openstack")


def _run(regex, module):
    """Run the tests of a module that have not passed, and record each result at once."""
    passed = [name for name, result in _results().items() if name.startswith(module) and result.status == "success"]
    environment = guarded(TEMPEST_CONFIG_DIR=FOLDER, OS_TEST_TIMEOUT="1200", NETGUARD_ALLOW=settings.NETWORKS)
    command = [PROGRAMS / "python", ROOT / "tests/guests/tempest/run_module.py", module, regex, *passed]
    with subprocess.Popen(command, cwd=FOLDER, env=environment, stdout=subprocess.PIPE, text=True) as child:
        for line in (line for line in child.stdout if line.startswith('{"test"')):
            with RESULTS.open("a") as file:
                file.write(line)
            print("{status:<8}{seconds:>4} s  {test}".format(**json.loads(line)), flush=True)
    assert child.returncode == 0, f"{module} ended with {child.returncode}"


def _results():
    """The last result of each test."""
    rows = map(json.loads, RESULTS.read_text().splitlines())
    return {row["test"]: Result(row["status"], row["why"]) for row in rows}


if __name__ == "__main__":
    sys.exit(main())
