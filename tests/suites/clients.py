"""Runs real clients against `kilonova up`."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.suites.environment import guarded
from tests.suites.openstack_client import client
from tests.support.cloud_process import NETWORKS, CloudProcess, up


@pytest.fixture
def cloud(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[CloudProcess]:
    """A new cloud with six hosts. A parameter is the text of its configuration."""
    client()
    config = tmp_path / "kilonova.conf"
    config.write_text(getattr(request, "param", ""))
    with up(tmp_path / "state", "--hosts", "6", "--config-file", str(config), *NETWORKS) as made:
        yield made


def output(cloud: CloudProcess, *command: str | Path, given: str = "", seconds: int = 600) -> str:
    """Run a client that finds the cloud in clouds.yaml, assert success and return its output. given: stdin."""
    folder = cloud.state_dir.parent
    environment = guarded(OS_CLIENT_CONFIG_FILE=cloud.state_dir / "clouds.yaml", ANSIBLE_HOME=folder, LC_ALL="C.UTF-8")
    done = subprocess.run(
        command, input=given, capture_output=True, text=True, env=environment, cwd=folder, timeout=seconds
    )
    assert done.returncode == 0, done.stdout[-5000:] + done.stderr
    return done.stdout


def run_openstack_commands(cloud: CloudProcess, commands: Sequence[str]) -> list[tuple[int, str]]:
    """Exit code and output of each command of the openstack client; see `openstack_runner`."""
    runner = Path(__file__).with_name("openstack_runner.py")
    lines = output(cloud, client() / "python", runner, given="\n".join(commands), seconds=20 * len(commands))
    return [json.loads(line) for line in lines.splitlines()]
