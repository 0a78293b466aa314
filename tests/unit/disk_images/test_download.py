"""Images from users: good ones become raw files, and hostile or damaged ones are refused."""

from __future__ import annotations

import hashlib
import random
import shutil
import struct
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from kilonova.core.image_data import ImageData
from kilonova.disk_images import checks, download, qemu_img, subprocesses
from kilonova.disk_images.checks import ImageRefused
from kilonova.disk_images.files import MIB

needs_qemu = pytest.mark.skipif(not shutil.which("qemu-img"), reason="qemu-img is not installed")
CONTENT = random.Random(0).randbytes(MIB).hex().encode()[1:].rjust(2 * MIB, b"\xfa")  # compresses to about half
FORMATS = ["qcow2", "qcow2 -c", "vmdk", "vmdk -o subformat=streamOptimized", "vdi", "vhd", "vhdx -o block_size=1M"]


def image(content: bytes, disk_format: str) -> ImageData:
    checksum = ("sha512", hashlib.sha512(content).hexdigest())
    return ImageData(disk_format, "bare", len(content), checksum, iter([content]))


def converted(folder: Path, how: str) -> bytes:
    disk_format, *options = how.format(folder).split()
    (folder / "secret").write_bytes(CONTENT)
    qemu_img.run("convert", "-O", checks.QEMU_FORMATS[disk_format], *options, folder / "secret", folder / "made")
    return (folder / "made").read_bytes()


def refusal(folder: Path, data: ImageData, limit: int | None = None) -> str:
    with pytest.raises(ImageRefused) as raised:
        download.to_raw(data, folder / "target", limit=limit)
    assert not list(folder.glob("*.part"))
    return raised.value.text


def patched(offset: int, value: bytes) -> Callable[[bytes], bytes]:
    return lambda content: content[:offset] + value + content[offset + len(value) :]


@pytest.mark.integration
@needs_qemu
@pytest.mark.parametrize("how", FORMATS)
def test_an_image_becomes_a_raw_file_if_it_is_whole_and_fits(tmp_path: Path, how: str) -> None:
    content, disk_format = converted(tmp_path, how), how.split()[0]
    assert checks.detect_format(tmp_path / "made") == disk_format
    download.to_raw(image(content, disk_format), tmp_path / "target")
    assert (tmp_path / "target").read_bytes().rstrip(b"\0") == CONTENT
    assert f"has only {MIB}" in refusal(tmp_path, image(content, disk_format), limit=MIB)
    for length in (100, len(content) // 2, content.rfind(content[:-512].rstrip(b"\0\xff")[-64:]) - 2000):
        assert "The image cannot be used" in refusal(tmp_path, image(content[:length], disk_format)), length


@pytest.mark.integration
@needs_qemu
@pytest.mark.parametrize(
    ("how", "change", "declared", "why"),
    [
        ("qcow2", bytes, "raw", "its content is qcow2"),
        ("qcow2", bytes, "ami", "its content is qcow2"),
        ("qcow2", patched(32768, b"\1CD001"), "iso", "its content is qcow2"),
        ("raw", bytes, "qcow2", "its content is raw"),
        ("qcow2 -B {}/secret -F raw", bytes, "qcow2", "names a backing file"),
        ("qcow2 -o data_file={}/data", bytes, "qcow2", "names an external data file"),
        ("vmdk -o subformat=monolithicFlat", bytes, "vmdk", "not a single file"),
        ("vmdk", patched(12, bytes(8)), "vmdk", "not a single file"),
        ("vmdk", patched(512, b'parentFileNameHint="/etc/shadow"\n#'), "vmdk", "names a backing file"),
        ("vhd", patched(60, b"\0\0\0\4"), "vhd", "names a backing file"),
    ],
)
def test_no_program_opens_an_image_that_lies_or_names_other_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, how: str, change: Callable[[bytes], bytes], declared: str, why: str
) -> None:
    content = change(converted(tmp_path, how))
    monkeypatch.delattr(subprocesses, "run")
    assert why in refusal(tmp_path, image(content, declared))


def test_an_image_must_be_what_its_record_says(tmp_path: Path) -> None:
    assert "md5 checksum" in refusal(tmp_path, replace(image(CONTENT, "raw"), checksum=("md5", "0")))
    assert "in place of 7" in refusal(tmp_path, replace(image(CONTENT, "raw"), size=7))
    assert "not bare" in refusal(tmp_path, replace(image(CONTENT, "raw"), container_format="ova"))
    assert "ploop is none of" in refusal(tmp_path, image(CONTENT, "ploop"))


@pytest.mark.parametrize(
    "content", [bytes(MIB), b"plain text\n" * 100, b"x", b"\xf4".ljust(510, b"\0") + b"\x55\xaa"], ids=len
)
def test_a_raw_image_needs_no_partitions(tmp_path: Path, content: bytes) -> None:
    download.to_raw(image(content, "raw"), tmp_path / "target")
    assert (tmp_path / "target").read_bytes() == content


def test_a_raw_image_that_ends_before_its_last_partition_is_truncated(tmp_path: Path) -> None:
    disk = patched(446, struct.pack("<4xB3xII48xH", 0x83, 1, 2047, 0xAA55))(bytes(MIB))
    download.to_raw(image(disk, "raw"), tmp_path / "target")
    assert "truncated" in refusal(tmp_path, image(disk[:-512], "raw"))
