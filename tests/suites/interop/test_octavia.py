"""The load balancer service against Octavia's API types, and against openstacksdk's functional tests."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.suites.clients import cloud, output
from tests.suites.environment import guarded

__all__ = ["cloud"]

HERE = Path(__file__).parent
PYTHON = HERE.parents[2] / ".venv-interop/bin/python"
pytestmark = pytest.mark.skipif(not PYTHON.exists(), reason="Octavia is not installed: make interop")


def test_requests_and_responses_have_the_attributes_of_octavias_types(cloud):
    output(cloud, PYTHON, HERE / "octavia_types.py")


def test_the_functional_tests_of_openstacksdk_pass_unless_they_need_amphorae(cloud, tmp_path):
    clouds = {"DEMO_CLOUD": "", "DEMO_CLOUD_ALT": "", "OPERATOR_CLOUD": "-admin", "SYSTEM_ADMIN_CLOUD": "-system-admin"}
    environment = guarded(
        OS_CLIENT_CONFIG_FILE=cloud.state_dir / "clouds.yaml",
        OS_CLOUD="kilonova-admin",
        OPENSTACKSDK_FLAVOR="m1.nano",
        **{f"OPENSTACKSDK_{name}": f"kilonova{suffix}" for name, suffix in clouds.items()},
    )
    command = [PYTHON, "-m", "unittest", "openstack.tests.functional.load_balancer.v2.test_load_balancer"]
    report = subprocess.run(command, env=environment, cwd=tmp_path, capture_output=True, text=True, check=False).stderr
    failed = set(re.findall(r"^(?:ERROR|FAIL): (\w+)", report, re.MULTILINE))
    assert failed == {f"test_amphora_{verb}" for verb in ("list", "find", "get", "configure", "failover")}, report[
        -9000:
    ]
    assert "Ran 58 tests" in report
    assert "skipped" not in report.splitlines()[-1]
