"""Builds the release artifacts: see docs/contributing/howto/release.md.

`make dist` writes them to dist/. They are built from a copy of the files that git tracks, so that untracked files
cannot get into them.
"""

from __future__ import annotations

import hashlib
import json
import shutil
import sys
import tempfile
from collections.abc import Collection
from pathlib import Path
from typing import Final

from tools import debian_package, kolla_images, sbom
from tools.programs import Failure, run

ROOT: Final = Path(__file__).resolve().parents[1]
KINDS: Final = ("wheel", "debian", "images")


def list_tracked(root: Path) -> list[str]:
    """List the files that git tracks in a working tree, as relative paths."""
    return [name for name in run(root, "git", "ls-files", "-z").split("\0") if (root / name).is_file()]


def copy_tracked(root: Path, target: Path) -> None:
    """Copy the files that git tracks to `target`, including uncommitted changes, with the modes that git has."""
    for name in list_tracked(root):
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(root / name, target / name)
        (target / name).chmod(0o755 if (root / name).stat().st_mode & 0o100 else 0o644)


def build(root: Path, target: Path, kinds: Collection[str] = ("wheel",)) -> list[Path]:
    """Build release artifacts of a working tree into `target`, and return their paths. Raises Failure.

    kinds: some of KINDS. The source archive and the wheel are always built, because the others are made from them.
    """
    _check_machine(root, kinds)
    committed_at = int(run(root, "git", "log", "-1", "--format=%ct"))
    with tempfile.TemporaryDirectory() as folder:
        tracked, unpacked, built = (Path(folder, name).resolve() for name in ("tracked", "unpacked", "built"))
        copy_tracked(root, tracked)
        archive = _call_build_hook("build_sdist", tracked, built, committed_at)
        name = archive.name.removesuffix(".tar.gz")
        source, version = unpacked / name, name.partition("-")[2]
        shutil.unpack_archive(archive, unpacked)  # build the rest from it, as pip would
        wheel = _call_build_hook("build_wheel", source, built, committed_at)
        components = {name: list(sbom.list_locked(source))}
        if "debian" in kinds:
            package = debian_package.build(source, wheel, built, version, committed_at)
            components[package.stem] = sbom.list_in_debian_package(package)
        if "images" in kinds:
            images = kolla_images.build(source, wheel, built, version)
            components[images.stem] = sbom.list_in_images(images)
        for stem, listed in components.items():
            bill = sbom.build_sbom(source, version, committed_at, listed)
            (built / f"{stem}.cdx.json").write_text(json.dumps(bill, indent=2) + "\n")
        sums = [f"{_compute_checksum(file)}  {file.name}\n" for file in sorted(built.iterdir())]
        (built / "SHA256SUMS").write_text("".join(sums))
        target.mkdir(parents=True, exist_ok=True)
        return [Path(shutil.move(file, target / file.name)) for file in sorted(built.iterdir())]


def _check_machine(root: Path, kinds: Collection[str]) -> None:
    """Raise Failure before anything is built, if a kind is unknown or this machine lacks its tools."""
    if unknown := sorted(set(kinds) - set(KINDS)):
        raise Failure(f"{unknown[0]} is no kind of artifact. Choose from: {', '.join(KINDS)}.")
    try:
        if "debian" in kinds:
            debian_package.check_machine(root)
        if "images" in kinds:
            kolla_images.check_machine()
    except Failure as failure:
        raise Failure(f"{failure}\nTo build only the wheel and the source archive: make dist ARGS=wheel") from None


def _compute_checksum(file: Path) -> str:
    with file.open("rb") as opened:
        return hashlib.file_digest(opened, "sha256").hexdigest()


def _call_build_hook(hook: str, source: Path, target: Path, timestamp: int) -> Path:
    """Call a build hook (PEP 517) of the locked setuptools. A fixed time and umask make the wheel reproducible."""
    program = (
        f"import os; os.umask(0o022); from setuptools import build_meta; print(build_meta.{hook}({str(target)!r}))"
    )
    return target / run(source, sys.executable, "-c", program, SOURCE_DATE_EPOCH=str(timestamp)).splitlines()[-1]


if __name__ == "__main__":
    try:
        print(*(file.relative_to(ROOT) for file in build(ROOT, ROOT / "dist", sys.argv[1:] or KINDS)), sep="\n")
    except Failure as failure:
        sys.exit(str(failure))
