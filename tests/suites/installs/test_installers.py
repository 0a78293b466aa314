"""pip, pipx and uvx install the whole product from an index: `make installs`.

They read no configuration and know only the local index, so that they cannot get another package of the same name.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import requests
import yaml

from kilonova import __version__
from tests.suites.programs import Shell, program, without
from tests.support.cloud_process import NETWORKS, call, login


def pip(shell: Shell) -> list[str]:
    shell(sys.executable, "-m", "venv", "venv")
    shell("venv/bin/pip", "install", "kilonova")
    return ["venv/bin/kilonova"]


def pipx(shell: Shell) -> list[str]:
    shell(program("pipx"), "install", "kilonova")
    return [".local/bin/kilonova"]


def uvx(shell: Shell) -> list[str]:
    return [program("uvx"), "--python", sys.executable, "kilonova"]


@pytest.fixture
def shell(index: str, tmp_path: Path) -> Shell:
    """The shell of a new user."""
    only_index = {"PIP_CONFIG_FILE": os.devnull, "PIP_INDEX_URL": index, "UV_NO_CONFIG": "1", "UV_DEFAULT_INDEX": index}
    return Shell(tmp_path, without("PIP", "UV_", "XDG_") | only_index | {"HOME": str(tmp_path)})


@pytest.mark.parametrize("install", [pip, pipx, uvx])
def test_an_installed_cloud_has_apis_web_ui_and_lab(shell: Shell, install: Callable[[Shell], list[str]]) -> None:
    kilonova = install(shell)
    greeting = shell(*kilonova, "up", "--detach", "--port", "0", *NETWORKS)
    try:
        assert f"Kilonova {__version__} " in greeting
        status = json.loads(shell(*kilonova, "status", "-f", "json"))
        clouds = yaml.safe_load(Path(status["state_dir"], "clouds.yaml").read_text())["clouds"]
        token, endpoints = login(clouds["kilonova-admin"])
        assert len(call(f"{endpoints['compute']}/os-hypervisors", token=token)[1]["hypervisors"]) == 4
        assert "<html" in requests.get(status["url"], headers={"Accept": "text/html"}, timeout=30).text
        shell(*kilonova, "reset")
    finally:
        shell(*kilonova, "down")
