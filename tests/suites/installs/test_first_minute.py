"""The README's first minute, outside the checkout and without lock files: `make first-minute`.

Packages come from the index that uv is configured with, so a new release of a dependency can fail these tests.
"""

import json
import os
import re
import shlex
import subprocess
from dataclasses import replace

import pytest

from tests.suites.installs import unlocked
from tests.suites.programs import Shell, without
from tests.support.cloud_process import NETWORKS
from tools.distribution import ROOT, copy_tracked

pytestmark = pytest.mark.integration

DEPENDENCIES = unlocked.PROJECT["dependencies"]
PASSWORD_KEY = "a+/Kg5s0rN3fO0o1wqW8Qm1m2m3m4m5m6m7m8m9m+A8="  # in the alphabet of `openssl rand -base64 32`
UP_OPTIONS = shlex.join(("--port", "0", *NETWORKS))


@pytest.fixture
def shell(tmp_path):
    """The shell of a user who has uv, and none of its tools yet."""
    commands = tmp_path / "bin"
    commands.mkdir()
    (commands / "uv").symlink_to(unlocked.UV.resolve(strict=True))
    environment = without("VIRTUAL_ENV") | {
        "PATH": os.pathsep.join((str(commands), os.defpath, os.environ["PATH"])),
        "UV_TOOL_BIN_DIR": str(commands),
        "UV_TOOL_DIR": str(tmp_path / "tools"),
        "KILONOVA_STATE_DIR": str(tmp_path / "state"),
    }
    yield Shell(tmp_path, environment)
    if (tmp_path / "state/process.json").exists():
        subprocess.run([commands / "kilonova", "down"], env=environment, check=True)


def replace_once(text, old, new):
    assert text.count(old) == 1, f"the README's first minute has changed: {text}"
    return text.replace(old, new)


def follow_readme(shell, version, source):
    """Run the first minute, and boot another server with a configured password key. Returns Kilonova's Python.

    source: the arguments of `uv tool install` that stand for the checkout.
    """
    script = re.search(r"## Install, run and test\n.*?```\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL)[1]
    script = replace_once(script, "--compile-bytecode . && ", f"--compile-bytecode {shlex.join(source)}\n")
    script = replace_once(script, "kilonova up ", f"kilonova up {UP_OPTIONS} ")
    printed = shell("sh", "-ec", script, UV_PYTHON=unlocked.find_python(version))
    assert re.search(r"\| status +\| ACTIVE ", printed), printed
    assert printed.splitlines()[-1].startswith("http://127.0.0.1:")

    (shell.folder / "keys.conf").write_text(f"[DEFAULT]\npassword_keys = {PASSWORD_KEY}\n")
    shell("kilonova", "down")
    shell("kilonova", "up", "--detach", "--config-file=keys.conf", *shlex.split(UP_OPTIONS))
    create = re.search(r"^(openstack server create .*) first$", script, re.MULTILINE)[1].split()
    server = json.loads(replace(shell, setup=shell("kilonova", "env"))(*create, "--format=json", "second"))
    assert (server["status"], bool(server["adminPass"])) == ("ACTIVE", True)
    assert not re.findall(r".* (?:ERROR|CRITICAL) .*", (shell.folder / "state/kilonova.log").read_text())

    python = shell.folder / "tools/kilonova/bin/python"
    assert shell(python, "--version").startswith(f"Python {version}.")
    assert shell(python, "-c", "import kilonova; print(kilonova.__file__)").startswith(str(shell.folder / "tools"))
    shell(python, "-P", ROOT / "tests/suites/installs/concurrent_decoding.py")
    return python


def test_from_a_wheel_with_the_newest_python_and_dependencies_and_no_compiler(shell, wheel):
    python = follow_readme(shell, unlocked.NEWEST, ["--no-build", str(wheel)])
    newest = unlocked.newest_versions(shell, DEPENDENCIES, python)
    assert unlocked.installed_versions(shell, DEPENDENCIES, python) == newest


def test_from_a_git_url_with_the_oldest_python_and_dependencies(shell):
    repository = shell.folder / "repository"
    copy_tracked(ROOT, repository)
    git = replace(shell, folder=repository, setup=f"export GIT_CONFIG_GLOBAL={os.devnull}")
    git("git", "init", "--quiet")
    git("git", "add", "--all", "--force")
    git("git", "-c", "user.name=Test", "-c", "user.email=test@example.org", "commit", "--quiet", "--message=Test")
    # To uv, the dependencies of a package from git are direct ones only if they are also named by themselves.
    (shell.folder / "direct.txt").write_text("\n".join(DEPENDENCIES))
    source = ["--resolution=lowest-direct", "--with-requirements=direct.txt", f"git+{repository.as_uri()}"]
    python = follow_readme(shell, unlocked.OLDEST, source)
    assert unlocked.installed_versions(shell, DEPENDENCIES, python) == unlocked.lower_bounds(DEPENDENCIES)
    assert unlocked.PROJECT["requires-python"] == f">={unlocked.OLDEST}"
