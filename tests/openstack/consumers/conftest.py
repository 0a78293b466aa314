"""Tests with the services that use Compute: see docs/compatibility/services.md."""

import json
import subprocess
from pathlib import Path

import pytest

from tests.openstack.tempest import settings
from tests.suites.environment import guarded
from tests.support.processes import ROOT

FOLDER = ROOT / "build/openstack/consumers"


@pytest.fixture(scope="module")
def run_suite(module_project):
    """A function that runs tests of a tempest plug-in, whose names match a regular expression. All must pass."""
    settings.configure(FOLDER, Path(__file__).with_name("tempest.conf"))
    environment = guarded(TEMPEST_CONFIG_DIR=FOLDER, OS_TEST_TIMEOUT="1500", NETGUARD_ALLOW=settings.NETWORKS)

    def run(module, regex, count):
        command = [ROOT / ".venv-consumers/bin/python", ROOT / "tests/guests/tempest/run_module.py", module, regex]
        printed = subprocess.check_output(command, cwd=FOLDER, env=environment, text=True)
        rows = [json.loads(line) for line in printed.splitlines() if line.startswith('{"test"')]
        others = ["{test}: {status}\n{why}".format_map(row) for row in rows if row["status"] != "success"]
        assert not others, "\n\n".join(others)
        assert len(rows) == count

    return run
