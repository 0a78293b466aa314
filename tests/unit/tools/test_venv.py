"""tools/venv.sh on machines that are not as they should be, played by stand-ins for Python in PATH."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.integration
SCRIPT = Path(__file__).parents[3] / "tools/venv.sh"

PYTHON = """#!/bin/sh
# A stand-in: $0's folder says which version it is and what it lacks.
case "$*" in
    *version_info*) [ {new} = yes ] ;;
    *base_prefix*) echo {name} ;;
    *ensurepip*) [ {venv} = yes ] ;;
    "-m venv"*) mkdir -p "$3/bin" && cp "$0" "$3/bin/python" && echo {name} > "$3/made-by" ;;
    "-m pip"*) [ {pip} = yes ] && echo "$@" >> pip-was-asked ;;
esac
"""


class Machine:
    """A checkout and folders of PATH, each with one Python."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.path: list[Path] = []
        (root / "tools").mkdir()
        (root / "requirements").mkdir()
        shutil.copy(SCRIPT, root / "tools")
        shutil.copy(SCRIPT.parents[1] / "Makefile", root)
        (root / ".python-version").write_text("3.15\n")
        for name in ("some.lock", "pyproject.toml", "requirements/runtime.lock", "requirements/test.lock"):
            (root / name).touch()

    def add(self, name: str, *, new: bool = True, venv: bool = True, pip: bool = True) -> None:
        folder = self.root / f"path {len(self.path)}"
        folder.mkdir()
        said = {"new": new, "venv": venv, "pip": pip}
        words = {key: "yes" if value else "no" for key, value in said.items()}
        (folder / name).write_text(PYTHON.format(name=f"{name}-{len(self.path)}", **words))
        (folder / name).chmod(0o755)
        self.path.append(folder)

    def run(self, *more: str, **environment: str) -> subprocess.CompletedProcess[str]:
        return self._run(["/bin/sh", str(self.root / "tools/venv.sh"), "env", "some.lock", *more], environment)

    def make(self, *arguments: str) -> list[str]:
        """Run make with the environment in `env`, and return the lock files that it installed."""
        asked = self.root / "pip-was-asked"
        asked.write_text("")
        done = self._run([str(shutil.which("make")), "-C", str(self.root), "VENV=env", *arguments], {})
        assert done.returncode == 0, done.stderr
        return [word for word in asked.read_text().split() if word.endswith(".lock")]

    def _run(self, command: list[str], environment: dict[str, str]) -> subprocess.CompletedProcess[str]:
        tools = self.root / "bin"  # the few programs that the script calls, and no real Python
        if not tools.exists():
            tools.mkdir()
            for name in ("mkdir", "cp", "rm", "dirname", "cat", "sh", "touch"):
                (tools / name).symlink_to(str(shutil.which(name)))
        path = os.pathsep.join(map(str, [*self.path, tools]))
        return subprocess.run(command, env={"PATH": path} | environment, capture_output=True, text=True, check=False)

    def made_by(self) -> str:
        return (self.root / "env/made-by").read_text().strip()


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def sentence(result: subprocess.CompletedProcess[str]) -> str:
    assert result.returncode == 1
    assert result.stdout == ""
    assert result.stderr.count("\n") == 1, result.stderr
    return result.stderr


def test_an_old_python_that_stands_first_is_passed_over(machine: Machine) -> None:
    machine.add("python3", new=False)
    machine.add("python3.12", new=False)  # a version manager's shim with nothing behind it
    machine.add("python3")
    assert machine.run().returncode == 0
    assert machine.made_by() == "python3-2"


def test_a_python_without_venv_is_passed_over(machine: Machine) -> None:
    machine.add("python3", venv=False)
    machine.add("python3.13")
    assert machine.run().returncode == 0
    assert machine.made_by() == "python3.13-1"


def test_the_projects_python_is_preferred(machine: Machine) -> None:
    machine.add("python3")
    machine.add("python3.15")
    assert machine.run().returncode == 0
    assert machine.made_by() == "python3.15-1"


def test_no_python_at_all_is_said(machine: Machine) -> None:
    machine.add("python3", new=False)
    assert "Python 3.11 or newer is needed" in sentence(machine.run())


def test_a_missing_venv_module_is_said_with_what_installs_it(machine: Machine) -> None:
    machine.add("python3", venv=False)
    assert "apt-get install python3-venv" in sentence(machine.run())


def test_packages_that_cannot_be_installed_are_said(machine: Machine) -> None:
    machine.add("python3", pip=False)
    assert "HTTPS_PROXY" in sentence(machine.run())


def test_the_python_that_is_named_is_taken(machine: Machine) -> None:
    machine.add("python3")
    machine.add("python3.12")
    assert machine.run(PYTHON="python3.12").returncode == 0
    assert machine.made_by() == "python3.12-1"


def test_just_the_packages_of_the_lock_file_are_taken_with_their_hashes(machine: Machine) -> None:
    machine.add("python3")
    assert machine.run().returncode == 0
    assert "--no-deps --require-hashes -r some.lock" in (machine.root / "pip-was-asked").read_text()


def test_a_half_made_environment_is_made_anew_and_a_whole_one_is_kept(machine: Machine) -> None:
    machine.add("python3")
    (machine.root / "env/bin").mkdir(parents=True)
    (machine.root / "env/left-over").touch()
    assert machine.run().returncode == 0
    assert not (machine.root / "env/left-over").exists()
    (machine.root / "env/kept").touch()
    assert machine.run("editable").returncode == 0
    assert (machine.root / "env/kept").exists()
    assert "-e ." in (machine.root / "pip-was-asked").read_text()


@pytest.mark.parametrize("name", ["python3.10", "missing", "/missing/python"])
def test_a_named_python_that_is_unusable_is_refused_and_the_environment_is_kept(machine: Machine, name: str) -> None:
    machine.add("python3")
    machine.add("python3.10", new=False)
    assert machine.run().returncode == 0
    assert f"PYTHON={name} does not name" in sentence(machine.run(PYTHON=name))
    assert machine.made_by() == "python3-0"


def test_make_replaces_the_environment_only_if_another_python_is_named(machine: Machine) -> None:
    machine.add("python3")
    machine.add("python3.14")
    locks = ["requirements/runtime.lock", "requirements/test.lock"]
    assert (machine.make("env/.test"), machine.made_by()) == (locks, "python3-0")
    assert (machine.make("env/.test", "PYTHON=python3.14"), machine.made_by()) == (locks, "python3.14-1")
    assert machine.make("env/.test", "PYTHON=python3.14") == []
    assert (machine.make("env/.test"), machine.made_by()) == ([], "python3.14-1")
