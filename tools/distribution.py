"""Builds the release artifacts: source archive, wheel, software bill of materials, and their checksums.

`make dist` writes them to dist/. They are built from a copy of the files that git tracks, so that untracked files
cannot get into them.
"""

from __future__ import annotations

import hashlib
import json
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Final

from tools.programs import Failure, run
from tools.sbom import build_sbom

ROOT: Final = Path(__file__).resolve().parents[1]


def list_tracked(root: Path) -> list[str]:
    """List the files that git tracks in a working tree, as relative paths."""
    return [name for name in run(root, "git", "ls-files", "-z").split("\0") if (root / name).is_file()]


def copy_tracked(root: Path, target: Path) -> None:
    """Copy the files that git tracks to `target`, including uncommitted changes."""
    for name in list_tracked(root):
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(root / name, target / name)


def build(root: Path, target: Path) -> list[Path]:
    """Build the release artifacts of a working tree into `target`, and return their paths.

    Raises Failure if a step fails.
    """
    committed_at = run(root, "git", "log", "-1", "--format=%ct")
    with tempfile.TemporaryDirectory() as folder:
        source, unpacked, built = (Path(folder, name) for name in ("source", "unpacked", "built"))
        copy_tracked(root, source)
        archive = _call_build_hook("build_sdist", source, built, committed_at)
        name = archive.name.removesuffix(".tar.gz")
        shutil.unpack_archive(archive, unpacked)  # build the wheel from it, as pip would
        _call_build_hook("build_wheel", unpacked / name, built, committed_at)
        bill = build_sbom(source, name.partition("-")[2], int(committed_at))
        (built / f"{name}.cdx.json").write_text(json.dumps(bill, indent=2) + "\n")
        sums = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in sorted(built.iterdir())]
        (built / "SHA256SUMS").write_text("".join(sums))
        target.mkdir(parents=True, exist_ok=True)
        return [Path(shutil.copy(file, target)) for file in sorted(built.iterdir())]


def _call_build_hook(hook: str, source: Path, target: Path, timestamp: str) -> Path:
    """Call a build hook (PEP 517) of the locked setuptools. A fixed timestamp makes the wheel reproducible."""
    program = f"from setuptools import build_meta; print(build_meta.{hook}({str(target)!r}))"
    return target / run(source, sys.executable, "-c", program, SOURCE_DATE_EPOCH=timestamp).splitlines()[-1]


if __name__ == "__main__":
    try:
        print(*(file.relative_to(ROOT) for file in build(ROOT, ROOT / "dist")), sep="\n")
    except Failure as failure:
        sys.exit(str(failure))
