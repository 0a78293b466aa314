"""`kilonova image`, as far as it needs neither QEMU nor packages. The guests of tests/guests boot what it builds."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from kilonova.cmd.main import main
from kilonova.testing.lab import Lab
from kilonova.testing.process import running


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    directory = tmp_path_factory.mktemp("images")
    with running(directory) as made, pytest.MonkeyPatch.context() as patch:
        patch.setenv("KILONOVA_STATE_DIR", str(directory / "state"))
        yield made


@pytest.mark.integration
def test_a_file_is_added_once_for_all_projects(lab: Lab, tmp_path: Path, cli) -> None:
    (tmp_path / "mine.img").write_bytes(b"x" * 4096)
    words = ["image", "add", str(tmp_path / "mine.img"), "--user=anna", "--property=hw_firmware_type=uefi"]
    assert [main(words), main(words)] == [0, 0]
    with lab.connect() as cloud:
        (image,) = cloud.image.images(name="mine")
    assert (image.status, image.visibility, image.disk_format, image.size) == ("active", "public", "raw", 4096)
    assert (image.os_admin_user, image.properties["hw_firmware_type"]) == ("anna", "uefi")

    (tmp_path / "mine.img").write_bytes(b"y" * 4096)
    assert "Another image has the name mine" in cli(words, code=1).err


@pytest.mark.integration
@pytest.mark.parametrize(
    ("content", "reason"),
    [(None, "no such file"), (b"\xfd7zXZ\0", "unpack it first"), (b"QFI\xfb\0\0\0\3" + b"\1" * 999, "cannot be used")],
    ids=["missing", "compressed", "damaged"],
)
def test_a_file_that_cannot_boot_is_refused(lab: Lab, tmp_path: Path, cli, content: bytes | None, reason: str) -> None:
    if content:
        (tmp_path / "bad").write_bytes(content)
    assert reason in cli(["image", "add", str(tmp_path / "bad")], code=1).err


def test_tiny_needs_apt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cli) -> None:
    for name in ("PATH", "XDG_CACHE_HOME"):
        monkeypatch.setenv(name, str(tmp_path))
    assert "Debian or Ubuntu" in cli(["image", "tiny", f"--output={tmp_path}/tiny"], code=1).err
    assert not list((tmp_path / "kilonova").iterdir())
