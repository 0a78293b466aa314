"""Runs tempest with logins on the controller of tests/openstack/cloud.

It compares the results with docs/compatibility/tempest.md.

It exits with 1 when a test does not pass that is not in the document, or passes although it is.
"""

import json
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from tests.guests.tempest import suite
from tests.guests.tempest.__main__ import parse_arguments, read_results, record
from tests.openstack.tempest import settings
from tests.suites.environment import guarded
from tests.suites.tempest.__main__ import PROGRAMS, ROOT, report

FOLDER = ROOT / "build/openstack/tempest"
RESULTS = ROOT / "build/openstack/tempest.jsonl"
SCENARIOS = (
    "server_basic_ops", "minimum_basic", "volume_boot_pattern", "stamp_pattern", "snapshot_pattern", "shelve_instance",
    "instances_with_cinder_volumes", "server_volume_attachment", "volume_migrate_attached", "volume_backup_restore",
    "encrypted_cinder_volumes",
)  # fmt: skip


def main():
    arguments = parse_arguments(__package__)
    settings.configure(FOLDER)
    if not arguments.resume:
        RESULTS.unlink(missing_ok=True)
    RESULTS.touch()
    modules = [f"tempest.scenario.test_{name}" for name in SCENARIOS]
    modules += [name for name in suite.modules() if name.startswith("tempest.api.")]
    chosen = [name for name in modules if re.search(arguments.modules, name)]
    with ThreadPoolExecutor(arguments.processes) as pool:
        list(pool.map(partial(run_module, FOLDER, RESULTS, arguments.tests), chosen))
    return report(read_results(RESULTS), "openstack")


def run_module(folder, path, regex, module):
    """Run the tests of a module that have not passed, and record each result at once."""
    results = read_results(path)
    passed = [name for name, row in results.items() if name.startswith(module) and row.status == "success"]
    environment = guarded(TEMPEST_CONFIG_DIR=folder, OS_TEST_TIMEOUT="1200", NETGUARD_ALLOW=settings.NETWORKS)
    command = [PROGRAMS / "python", ROOT / "tests/guests/tempest/run_module.py", module, regex, *passed]
    with subprocess.Popen(command, cwd=folder, env=environment, stdout=subprocess.PIPE, text=True) as child:
        for line in (line for line in child.stdout if line.startswith('{"test"')):
            record(path, json.loads(line))
    assert child.returncode == 0, f"{module} ended with {child.returncode}"


if __name__ == "__main__":
    sys.exit(main())
