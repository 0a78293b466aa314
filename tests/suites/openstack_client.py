"""Locates the `openstack` command-line client."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.deploy import peers

ROOT = Path(__file__).parents[2]


def client() -> Path:
    """Where the openstack command is. Skips where it is not installed."""
    own = (ROOT / ".venv-client/bin/openstack", peers.ENVIRONMENT / "bin/openstack")
    found = next((str(path) for path in own if path.exists()), None) or shutil.which("openstack")
    if found is None:
        pytest.skip("the openstack command is not installed: make client, or make peers")
    return Path(found).parent
