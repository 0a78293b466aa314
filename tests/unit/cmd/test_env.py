"""`kilonova env` and tab completion, in real shells."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kilonova.cmd.support import credentials, state_dir
from kilonova.cmd.support.client_files import write_client_files

pytestmark = pytest.mark.integration
Run = Callable[..., subprocess.CompletedProcess[str]]
PASSWORD = "it's  $HOME `id` \\' \"x\" \\"


@pytest.fixture
def place(tmp_path: Path) -> Iterator[Path]:
    """The state directory of a running cloud with TLS."""
    with state_dir.acquire(tmp_path / "a cloud") as directory:
        secrets = state_dir.build_secrets(directory, admin_password=PASSWORD, cloud_exists=False)
        write_client_files(directory.path, "https://127.0.0.1:9", secrets, directory.path / "ca.pem")
        directory.write("process.json", {"pid": os.getpid(), "url": "https://127.0.0.1:9"})
        yield directory.path


def in_shell(shell: str, script: str, home: Path, **variables: str) -> str:
    if not shutil.which(shell):
        pytest.skip(f"{shell} is not installed")
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    environment = {"PATH": path, "HOME": str(home), **variables}
    return subprocess.check_output([shell, "-c", script], env=environment, text=True, timeout=90)


@pytest.mark.parametrize("shell", ["sh", "bash", "zsh", "fish"])
def test_the_variables_replace_those_of_another_cloud(shell: str, place: Path) -> None:
    apply = "kilonova env {} --shell fish | source; " if shell == "fish" else 'eval "$(kilonova env {})"; '
    script = apply.format(f"--state-dir '{place}'") + apply.format("--admin") + "env; echo NEXT; "
    before = {"OS_CLOUD": "prod", "OS_PROJECT_ID": "1", "https_proxy": "http://127.0.0.1:9", "NO_PROXY": "example.org"}
    first, last = in_shell(shell, script + apply.format("--unset") + "env", place.parent, **before).split("NEXT\n")
    found = dict(line.split("=", 1) for line in first.splitlines())
    assert (found["OS_USERNAME"], found["OS_PASSWORD"]) == ("admin", PASSWORD)
    assert found["OS_CACERT"] == str(place / "ca.pem")
    assert found["no_proxy"] == found["NO_PROXY"] == "127.0.0.1,example.org"
    assert not found.keys() & {"OS_CLOUD", "OS_PROJECT_ID"}
    assert ("OS_" in last, state_dir.VARIABLE in last) == (False, False)
    assert credentials.is_selected_by_env(found)
    assert not credentials.is_selected_by_env(found | {"OS_AUTH_URL": "https://keystone.example.org"})


def test_without_a_running_cloud_commands_say_how_to_start_it(tmp_path: Path, cli) -> None:
    for words in (["env"], ["explain", "1"]):
        assert f"`kilonova up --state-dir {tmp_path}`" in cli([*words, "--state-dir", str(tmp_path)], code=1).err
    assert in_shell("sh", 'eval "$(kilonova env)" || echo stopped', tmp_path) == "stopped\n"


def test_the_banner_and_down_name_the_directory_of_the_cloud(kilonova: Run, tmp_path: Path) -> None:
    place = str(tmp_path / "other")
    out = kilonova("up", "--port", "0", "--detach", "--state-dir", place, SHELL="/bin/sh").stdout
    *_, select, create = [line.strip() for line in out.splitlines() if line.startswith("  ")]
    assert in_shell("sh", f"{select}; echo $OS_USERNAME $KILONOVA_STATE_DIR", tmp_path) == f"demo {place}\n"
    assert create.startswith("openstack server create")
    assert f"kilonova down --state-dir {place}" in out
    assert "--state-dir" in kilonova("down").stdout
    assert f"kilonova up --state-dir {place}" in kilonova("down", KILONOVA_STATE_DIR=place).stdout


COMPLETE = {
    "bash": 'eval "$(kilonova completion bash)"; COMP_LINE=$LINE COMP_POINT=${#LINE}; '
    "$(complete -p kilonova | sed 's/.*-F //'); echo ${COMPREPLY[@]}",
    # zsh completes only in a terminal: type the line and Tab, then turn it into a command that prints its last word
    "zsh": r"""zmodload zsh/zpty; zpty z zsh -fi
        zpty -w z 'bindkey -e; autoload compinit; compinit -uD; eval "$(kilonova completion zsh)"'
        zpty -w z 'last() { print -- $@[-1] > ~/word; exit }'
        zpty -w z "$LINE"$'\t\C-alast '; zpty -r z > /dev/null; cat ~/word""",
    "fish": 'kilonova completion fish | source; complete -C "$LINE" | cut -f1',
}


@pytest.mark.parametrize("shell", COMPLETE)
def test_commands_actions_options_and_choices_are_completed(shell: str, tmp_path: Path) -> None:
    for line, word in (("expl", "explain"), ("host dr", "drain"), ("up --det", "--detach"), ("status -f j", "json")):
        assert in_shell(shell, COMPLETE[shell], tmp_path, LINE=f"kilonova {line}").split() == [word]
