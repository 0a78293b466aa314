"""A release, made in a copy of this repository, and the files that it builds."""

from __future__ import annotations

import filecmp
import hashlib
import json
import os
import re
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest

from tools.distribution import ROOT, build, copy_tracked, list_tracked
from tools.programs import Failure, run
from tools.release import release

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(not (ROOT / ".git").exists(), reason="an unpacked source archive is no repository"),
]

CHANGELOG = "# Changes\n\n## Not released\n\n- New.\n\n## 1.9.0 (2020-01-01)\n\n- Old.\n"


def repository(folder: Path, changelog: str = CHANGELOG) -> Path:
    """Commit the files of a folder as version 1.9.0."""
    (folder / "kilonova").mkdir(exist_ok=True)
    (folder / "kilonova/__init__.py").write_text('__version__ = "1.9.0"\n')
    (folder / "CHANGELOG.md").write_text(changelog)
    for command in ("init", "config user.name Test", "config user.email test@example.org", "add -A", "commit -m First"):
        run(folder, "git", *command.split())
    return folder


@pytest.mark.full
def test_a_release_is_tagged_and_its_wheel_has_every_tracked_file_of_the_package(tmp_path: Path) -> None:
    copy_tracked(ROOT, tmp_path)
    run(repository(tmp_path), sys.executable, "-m", "tools.release", "1.10.0")

    assert run(tmp_path, "git", "describe", "--dirty") == "v1.10.0"
    changed = run(tmp_path, "git", "diff", "--name-only", "HEAD~").split()
    records = [f"tests/upgrade/releases/1.10.0/{name}" for name in ("interfaces.json", "state.tar.xz")]
    assert changed == ["CHANGELOG.md", "kilonova/__init__.py", *records]
    assert re.search(r"Not released\n\n## 1.10.0 \([\d-]{10}\)\n\n- New", (tmp_path / "CHANGELOG.md").read_text())

    sums, wheel, bill, archive = sorted((tmp_path / "dist").iterdir())
    expected = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}" for file in (wheel, bill, archive)]
    assert sums.read_text().splitlines() == expected
    assert json.loads(bill.read_text())["metadata"]["component"]["version"] == "1.10.0"
    with zipfile.ZipFile(wheel) as opened:
        in_wheel = {name for name in opened.namelist() if not name.startswith("kilonova-1.10.0.dist-info/")}
    assert in_wheel == {name for name in list_tracked(ROOT) if name.startswith("kilonova/")}
    with tarfile.open(archive) as source:
        in_archive = {name.partition("/")[2] for name in source.getnames()}
    assert [name for name in list_tracked(ROOT) if name not in in_archive and not name.startswith(".")] == []


@pytest.mark.full
def test_the_wheel_has_no_module_that_shadows_nova_or_placement(tmp_path: Path) -> None:
    (wheel,) = (file for file in build(ROOT, tmp_path) if file.suffix == ".whl")
    with zipfile.ZipFile(wheel) as opened:
        assert {re.split("[-/.]", name)[0] for name in opened.namelist()} == {"kilonova"}


@pytest.mark.full
def test_the_wheel_is_the_same_whatever_the_umask_of_the_checkout_and_the_build(tmp_path: Path) -> None:
    (expected,) = (file for file in build(ROOT, tmp_path / "usual") if file.suffix == ".whl")
    checkout, usual = tmp_path / "checkout", os.umask(0o077)
    try:
        run(ROOT, "git", "clone", "--quiet", "--shared", "--no-checkout", ROOT, checkout)
        copy_tracked(ROOT, checkout)
        run(checkout, "git", "add", "--all", "--force")
        run(checkout, "chmod", "-R", "go=", "kilonova", "LICENSE")
        build(checkout, tmp_path)
    finally:
        os.umask(usual)
    assert filecmp.cmp(tmp_path / expected.name, expected, shallow=False)


@pytest.mark.parametrize(
    ("version", "changelog", "reason"),
    [
        ("", CHANGELOG, "three numbers"),
        ("2.01.0", CHANGELOG, "three numbers"),
        ("1.8.0", CHANGELOG, "older than the current version, 1.9.0"),
        ("1.9.0", CHANGELOG, "released already"),
        ("2.0.0", CHANGELOG.replace("- New.\n\n", ""), "lists no changes"),
        ("2.0.0", CHANGELOG, "tools.interfaces.agents` failed"),
    ],
    ids=["missing", "malformed", "older", "repeated", "empty", "a step fails"],
)
def test_a_release_that_fails_changes_nothing(tmp_path: Path, version: str, changelog: str, reason: str) -> None:
    with pytest.raises(Failure, match=reason):
        release(repository(tmp_path, changelog), version)
    assert run(tmp_path, "git", "log", "--format=%s") == "First"
    assert run(tmp_path, "git", "status", "--porcelain") == run(tmp_path, "git", "tag") == ""


def test_a_release_is_refused_while_changes_are_not_committed(tmp_path: Path) -> None:
    (repository(tmp_path) / "forgotten.py").touch()
    with pytest.raises(Failure, match="working tree has changes"):
        release(tmp_path, "2.0.0")


def test_each_folder_with_code_is_a_package() -> None:
    folders = {Path(name).parent for name in list_tracked(ROOT) if re.fullmatch(r"kilonova/.*\.py", name)}
    assert [folder for folder in sorted(folders) if not (ROOT / folder / "__init__.py").is_file()] == []
