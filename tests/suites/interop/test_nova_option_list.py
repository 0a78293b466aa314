"""The list of Nova's options, on which the classes of options rest, is that of the installed Nova."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from kilonova.conf.nova_options import GENERATED

ROOT = Path(__file__).parents[3]
PYTHON = ROOT / ".venv-interop/bin/python"


@pytest.mark.skipif(not PYTHON.exists(), reason="Nova is not installed: make interop")
def test_the_list_of_options_is_that_of_the_installed_nova():
    listed = subprocess.run([PYTHON, "-W", "ignore", ROOT / "tools/nova_options.py"], capture_output=True, check=True)
    assert json.loads(listed.stdout) == GENERATED, "generate it again: see tools/nova_options.py"
