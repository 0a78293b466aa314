"""Checks that the commands for QEMU guests make before a guest runs."""

from __future__ import annotations

import json
import platform
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from kilonova.cmd.guests import ssh
from kilonova.cmd.main import main
from kilonova.cmd.support import qemu_prerequisites, server_names, state_dir
from kilonova.rootless.client import RootlessNamespace

REAL, SIMULATED = {"hosts": 1, "guests": "qemu"}, {"hosts": 4}
REFUSALS = {
    "to real": (SIMULATED, "up --port 0 --guests qemu", "was created with --guests simulated"),
    "to simulated": (REAL, "up --port 0 --guests simulated", "was created with --guests qemu"),
    "hosts": (REAL, "up --port 0 --hosts 65", "--hosts can be at most 64"),
    "range": (REAL, "up --port 0 --fresh --guests qemu --private-cidr 127.5.0.0/24", "outside 127.0.0.0/8"),
    "moved": (REAL | {"path": "/elsewhere"}, "up --port 0", "it belongs in /elsewhere"),
    "backup": (REAL, "backup copy", "has QEMU guests"),
    "simulated": (SIMULATED, "ssh first", "are simulated"),
    "server": (REAL, "ssh first", "first: it does not exist"),
    "program": (REAL, "inside no-such-program", "There is no program"),
}


@pytest.fixture
def state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory of a cloud that seems to run, and has no servers."""
    (tmp_path / "yard").mkdir()
    (tmp_path / "state.json").write_text(json.dumps(REAL))
    monkeypatch.setenv(state_dir.VARIABLE, str(tmp_path))
    monkeypatch.setattr("os.umask", Mock())
    monkeypatch.setattr(state_dir, "require_running", Mock())
    monkeypatch.setattr(server_names, "find_id", Mock(return_value=None))
    return tmp_path


@pytest.mark.integration
@pytest.mark.parametrize("case", REFUSALS)
def test_a_refusal_says_why_and_changes_nothing(case: str, state: Path, cli) -> None:
    known, command, words = REFUSALS[case]
    (state / "state.json").write_text(json.dumps(known))
    assert words in cli(command.split(), code=1).err
    assert {path.name for path in state.iterdir()} == {"yard", "state.json"}


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_a_planted_socket_directory_is_not_used(state: Path, capsys: pytest.CaptureFixture[str]) -> None:
    planted = RootlessNamespace(state / "yard").runtime_dir
    planted.symlink_to(state)
    try:
        assert main(["inside", "false"]) == 1
    finally:
        planted.unlink()
    assert "is not a private directory of this user" in capsys.readouterr().err


@pytest.mark.integration
def test_all_problems_of_the_machine_are_reported_together(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cli
) -> None:
    (tmp_path / "unshare").write_text("#!/bin/sh\necho write failed /proc/self/uid_map >&2; exit 1")
    (tmp_path / "unshare").chmod(0o700)
    (tmp_path / "kernel").mkdir()
    (tmp_path / "kernel/apparmor_restrict_unprivileged_userns").write_text("1\n")
    monkeypatch.setattr(platform, "uname", lambda: Mock(system="Linux", machine="x86_64"))
    monkeypatch.setattr(qemu_prerequisites, "get_search_path", lambda: str(tmp_path))
    monkeypatch.setattr(qemu_prerequisites, "_SYSCTL", tmp_path)
    monkeypatch.setattr(qemu_prerequisites, "_TUN", tmp_path / "tun")
    said = cli(["up", "--port=0", "--guests=qemu", f"--state-dir={tmp_path / 'state'}"], code=1).err
    for solution in ("--no-install-recommends qemu-system-x86 qemu-utils", "modprobe tun", "unprivileged_userns=0"):
        assert solution in said
    assert not (tmp_path / "state").exists()


@pytest.mark.parametrize(
    ("image", "user"),
    [
        ({"os_admin_user": "core", "os_distro": "fedora"}, "core"),
        ({"os_distro": "ubuntu", "name": "like-debian"}, "ubuntu"),
        ({"image_name": "Debian-12-genericcloud"}, "debian"),
        ({"name": "research"}, "root"),
        ({"os_admin_user": "${OS_PASSWORD}"}, "root"),
    ],
)
def test_the_user_follows_from_the_image(image: dict[str, str], user: str) -> None:
    assert ssh.get_login_user(image) == user


@pytest.mark.integration
def test_a_simulated_cloud_imports_nothing_for_qemu_guests() -> None:
    code = "import sys, kilonova.cmd.cloud.up, kilonova.all_in_one.up_process; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert [name for name in loaded if name.startswith(("kilonova.rootless", "kilonova.virt.libvirt"))] == []
