"""The clients that take too long for every change: `make interop`. With `ARGS=-s` it shows what users read."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest

from tests.suites.clients import cloud, output, run_openstack_commands
from tests.support.cloud_process import CloudProcess

__all__ = ["cloud"]

HERE: Final = Path(__file__).parent
PROGRAMS: Final = HERE.parents[2] / ".venv-interop/bin"
CONFIGS: Final = {
    "commands.txt": "",
    "server_commands.txt": "",
    "migration_commands.txt": "[simulated]\nmigration_speed = 100000\ndirty_rate = 100000\n",
}
pytestmark = pytest.mark.skipif(not PROGRAMS.exists(), reason="the clients are not installed: make interop")


@pytest.mark.parametrize(("name", "cloud"), CONFIGS.items(), indirect=["cloud"], ids=list(CONFIGS))
def test_a_command_works_or_is_refused_with_its_reason(cloud: CloudProcess, tmp_path: Path, name: str) -> None:
    (tmp_path / "ud").write_text("#cloud-config\n")
    rows = [line.partition(" => ") for line in (HERE / name).read_text().splitlines() if not line.startswith("#")]
    wrong = []
    for (command, _, refusal), (code, text) in zip(
        rows, run_openstack_commands(cloud, [row[0] for row in rows]), strict=True
    ):
        print(f"$ {command}\n{text}")
        if bool(code) != bool(refusal) or refusal not in text:
            wrong.append(f"{command} => {text.strip()}")
    assert not wrong, "\n".join(wrong)


def test_the_second_run_of_a_playbook_changes_nothing(cloud: CloudProcess) -> None:
    play = (PROGRAMS / "ansible-playbook", HERE / "play.yml", "--tags")
    assert " changed=11 " in output(cloud, *play, "present")
    assert " changed=0 " in (again := output(cloud, *play, "present")), again
    output(cloud, *play, "rest")


@pytest.mark.parametrize("library", ["libcloud", "novaclient"])
def test_a_library_takes_a_server_through_its_life(cloud: CloudProcess, library: str) -> None:
    output(cloud, PROGRAMS / "python", HERE / f"with_{library}.py")
