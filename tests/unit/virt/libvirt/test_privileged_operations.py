"""What the privileged helper does, and what it refuses."""

import importlib.util
import os
import re
import stat
import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest

from kilonova.virt.libvirt.privileged import operations
from tools.distribution import ROOT

SERVER = "0123abcd-4567-4000-8000-000000000001"


@pytest.fixture
def scope(tmp_path):
    made = operations.Scope(tmp_path / "instances", tmp_path / "mnt", tmp_path / "swtpm")
    (made.instances / SERVER).mkdir(parents=True)
    made.mounts.mkdir()
    (made.mounts / "link").symlink_to(tmp_path)
    return made


@pytest.fixture
def run(monkeypatch):
    monkeypatch.setattr(subprocess, "run", fake := Mock(return_value=Mock(returncode=2, stdout="out", stderr="err")))
    return fake


@pytest.mark.parametrize(
    "command",
    [
        "ip|tuntap|add|tap0123abcd-45|mode|tap|multi_queue",
        f"ip|link|set|tap0123abcd-45|alias|kilonova host.example {SERVER} ovs|mtu|1450",
        "ip|link|set|tap0123abcd-45|master|qbr0123abcd-45",
        "ip|link|set|enp1s0f0|vf|3|trust|on",
        "ip|link|delete|qvb0123abcd-45",
        "mount|-t|nfs|-o|vers=4|-o|nosuid,nodev|--source|server:/a b|--target|{}/abc123",
        "mount|-t|nfs|--source|server:/a|--target|{}/abc123",
        "umount|{}/abc123",
    ],
)
def test_the_commands_of_the_driver_are_run(scope, run, command):
    argv = command.format(scope.mounts).split("|")
    assert operations.run(scope, argv) == (2, "out", "err")
    assert run.call_args.args == (argv,)


@pytest.mark.parametrize(
    "command",
    [
        "true",
        "ip|link|delete|eth0",
        "ip|link|set|tap0123abcd-45|up|netns|1",
        "mount|-t|ext4|--source|disk|--target|{}/abc123",
        "mount|-t|nfs|-o|ro,bind|--source|folder|--target|{}/abc123",
        "mount|-t|nfs|--source|server:/a|--target|{}/link",
        "umount|{}/..",
        "umount|{}",
    ],
)
def test_other_commands_are_refused(scope, run, command):
    with pytest.raises(PermissionError, match="does not run"):
        operations.run(scope, command.format(scope.mounts).split("|"))
    run.assert_not_called()


@pytest.mark.integration
def test_output_that_is_not_utf8_is_returned(scope, tmp_path, monkeypatch):
    (tmp_path / "umount").write_text("#!/bin/sh\nprintf 'b\\377sy' >&2\nexit 32\n")
    (tmp_path / "umount").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert operations.run(scope, ["umount", f"{scope.mounts}/abc123"]) == (32, "", "b\ufffdsy")


def test_access_is_granted_only_to_regular_files_in_the_directories_of_guests(scope, tmp_path):
    own, other = scope.instances / SERVER / "nvram.fd", tmp_path / "other"
    for path in (own, other):
        path.touch(0o600)
    (own.parent / "symbolic").symlink_to(other)
    (scope.instances / "linked").symlink_to(tmp_path)
    os.link(other, own.parent / "hard")
    operations.grant_access(scope, SERVER, own.name)
    for directory, name in (("..", "other"), ("linked", "other"), (SERVER, "symbolic"), (SERVER, "hard")):
        with pytest.raises(OSError, match=r"is not|symbolic links"):
            operations.grant_access(scope, directory, name)
    assert [stat.S_IMODE(path.stat().st_mode) for path in (own, other)] == [0o660, 0o600]


def test_only_the_tpm_directory_of_a_server_is_created_and_deleted(scope):
    operations.take_over_tpm(scope, SERVER)
    assert [path.name for path in scope.tpm.iterdir()] == [SERVER]
    for operation in (operations.take_over_tpm, operations.delete_tpm):
        with pytest.raises(PermissionError):
            operation(scope, "../instances")
    for _ in range(2):
        operations.delete_tpm(scope, SERVER)
    assert list(scope.tpm.iterdir()) == []


def test_only_a_file_in_the_directory_of_save_images_is_synced(tmp_path):
    (images := tmp_path / "save").mkdir()
    (tmp_path / "other.save").touch()
    (images / "link.save").symlink_to(tmp_path / "other.save")
    for name in ("../other", "link", "a\0b"):
        with pytest.raises(OSError, match=r"is not|symbolic links"):
            operations.sync_save_image(images, name)


def test_the_sudoers_rule_names_the_context_of_the_helper():
    rule = (ROOT / "examples/sudoers/kilonova").read_text().replace("\\.", ".")
    ((module, name),) = re.findall(r"(kilonova\.virt[\w.]+)\.(\w+)", rule)
    source = Path(importlib.util.find_spec(module).origin).read_text()  # importing it needs an extra
    assert f'pypath=f"{{__name__}}.{name}"' in source
