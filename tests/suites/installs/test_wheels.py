"""The base install, `make up`, `make client` and `make test` need no compiler on any supported Python."""

import sys

import pytest

from tests.suites.installs import unlocked
from tests.suites.programs import Shell, without
from tools.distribution import ROOT

pytestmark = pytest.mark.full


@pytest.mark.parametrize("python", unlocked.PYTHONS)
@pytest.mark.parametrize(
    "name", ["pyproject.toml", "requirements/runtime.lock", "requirements/client.lock", "requirements/test.lock"]
)
def test_every_package_has_a_wheel(tmp_path, name, python):
    # With an interpreter given, uv does not download one of the version that it resolves for.
    target = (f"--python={sys.executable}", f"--python-version={python}", "--python-platform=x86_64-manylinux_2_28")
    whole = ["--no-deps"] if name.endswith(".lock") else []
    pins = Shell(tmp_path, without())(
        unlocked.UV, "pip", "compile", "--only-binary=:all:", *target, *whole, ROOT / name
    )
    assert "keystoneauth1==" in pins
