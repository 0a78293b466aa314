"""Builds the package for Debian 12 from packaging/debian: see docs/deploy/debian-package.md.

It has a Python environment for /opt/kilonova, which is made in the source tree. The build needs no root.
"""

from __future__ import annotations

import platform
import re
import shutil
import sys
from datetime import UTC, datetime
from email.utils import format_datetime
from pathlib import Path
from typing import Final

from tools.programs import Failure, run

PREFIX: Final = Path("/opt/kilonova")
_PYTHON: Final = "/usr/bin/python3"
_REQUIREMENT: Final = re.compile(r"^[\w-]+==.*\\\n(?:.*\\\n)*.*\n", re.MULTILINE)
_FROM_DEBIAN: Final = "libvirt-python"  # python3-libvirt matches the host's libvirt, and controllers need neither


def check_machine(root: Path) -> None:
    """Raise Failure, with the remedy, unless this machine can build the package of a source tree."""
    try:
        release = platform.freedesktop_os_release().get("VERSION_CODENAME")
    except OSError:
        release = None
    if release != "bookworm":
        raise Failure("The Debian package must be built on Debian 12, for example in a container.")
    try:
        run(root, "dpkg-checkbuilddeps", "packaging/debian/control")
    except Failure as failure:
        (needed,) = re.findall(r"^Build-Depends: (.*)", (root / "packaging/debian/control").read_text(), re.MULTILINE)
        remedy = f"apt-get satisfy 'build-essential, {needed}'"
        raise Failure(f"{str(failure).strip()}\nInstall the tools for the Debian package: {remedy}") from None


def build(source: Path, wheel: Path, target: Path, version: str, timestamp: int) -> Path:
    """Build the package in a copy of the source tree, and return its path in `target`. Raises Failure.

    timestamp: seconds since 1970, for the changelog and the files.
    """
    shutil.copytree(source / "packaging/debian", source / "debian")
    _write_changelog(source / "debian", version, timestamp)
    environment = source / PREFIX.relative_to("/")
    _install(source, wheel, environment)
    _prepare_for_prefix(environment)
    run(source, "dpkg-buildpackage", "--build=binary", "--no-sign", "--no-pre-clean")
    (package,) = source.parent.glob(f"kilonova_{version}_*.deb")
    return Path(shutil.move(package, target))


def list_requirements(root: Path) -> list[str]:
    """List the entries of the lock file that the package installs, with their markers and hashes."""
    entries = _REQUIREMENT.findall((root / "requirements/production.lock").read_text())
    return [entry for entry in entries if not entry.startswith(f"{_FROM_DEBIAN}==")]


def _write_changelog(debian: Path, version: str, timestamp: int) -> None:
    (maintainer,) = re.findall(r"^Maintainer: (.*)", (debian / "control").read_text(), re.MULTILINE)
    date = format_datetime(datetime.fromtimestamp(timestamp, UTC))
    entry = f"kilonova ({version}) bookworm; urgency=medium\n\n  * The changes are in CHANGELOG.md.\n\n"
    (debian / "changelog").write_text(f"{entry} -- {maintainer}  {date}\n")


def _install(source: Path, wheel: Path, environment: Path) -> None:
    """Make an environment with the locked packages. The locked setuptools builds those that have no wheel."""
    run(source, _PYTHON, "-m", "venv", "--without-pip", environment)
    pip = (sys.executable, "-m", "pip", f"--python={environment}/bin/python", "install", "--no-deps", "--no-compile")
    locked = list_requirements(source)
    for requirements in ([entry for entry in locked if entry.startswith("setuptools==")], locked):
        (source / "locked.txt").write_text("".join(requirements))
        options = ("--no-cache-dir", "--no-build-isolation", "--require-hashes", "--requirement=locked.txt")
        run(source, *pip, *options, PYTHONPATH="", LDFLAGS="-s")  # symbols would name temporary folders
    run(source, *pip, "--no-index", wheel, PYTHONPATH="")


def _prepare_for_prefix(environment: Path) -> None:
    """Remove what is not needed or names this machine, and make the scripts and the bytecode name PREFIX."""
    (packages,) = environment.glob("lib/*/site-packages")
    for folder in sorted([*packages.rglob("tests"), *packages.rglob("__pycache__")], reverse=True):
        shutil.rmtree(folder)
    # Without RECORD, pip refuses to remove or replace a package.
    for pattern in ("bin/[Aa]ctivate*", "**/*.dist-info/RECORD", "**/*.dist-info/direct_url.json"):
        for file in list(environment.glob(pattern)):
            file.unlink()
    for file in (environment / "pyvenv.cfg", *(environment / "bin").iterdir()):
        if not file.is_symlink():
            file.write_bytes(file.read_bytes().replace(bytes(environment), bytes(PREFIX)))
    options = ("-q", "-j0", "--invalidation-mode=checked-hash", "-s", environment, "-p", PREFIX)
    run(environment, _PYTHON, "-I", "-m", "compileall", *options, packages)
