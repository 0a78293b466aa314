"""Downloads and unpacks Debian packages and runs their programs, without root and without installing them."""

from __future__ import annotations

import os
import platform
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

from kilonova.core.errors import Unavailable

LIBRARIES: Final = "lib/x86_64-linux-gnu"
LOADER: Final = "ld-linux-x86-64.so.2"
_FOLLOWED: Final = re.compile(r"^ +(?:Pre)?Depends: ((?:z?lib|linux-image-|linux-modules-|linux-binary-)\S+)", re.M)
"""Matches the dependencies to download: libraries and kernel packages. The others are only needed for installation."""


class ImageNotBuilt(Unavailable):
    code = "image_not_built"
    message = "The image tiny cannot be built: {reason}. `kilonova image add FILE` takes any cloud image instead."


def run(*argv: str | Path, cwd: Path | None = None, stdin: str = "", env: Mapping[str, str] | None = None) -> str:
    """Run a program and return its standard output. Raises ImageNotBuilt if it fails.

    stdin: the text for its standard input.
    """
    environment = {**os.environ, "LC_ALL": "C", **(env or {})}
    result = subprocess.run(argv, cwd=cwd, input=stdin, env=environment, capture_output=True, text=True)
    if result.returncode:
        stderr = " ".join(result.stderr.splitlines()[-2:]).rstrip(".")
        raise ImageNotBuilt(reason=f"{Path(argv[0]).name} failed: {stderr}")
    return result.stdout


class Packages:
    """Debian packages unpacked in a temporary directory. All methods may raise ImageNotBuilt or OSError."""

    def __init__(self, directory: Path) -> None:
        if not shutil.which("apt-get") or platform.machine() != "x86_64":
            raise ImageNotBuilt(reason="it needs the packages of Debian or Ubuntu on x86-64")
        self._directory = directory
        self._options = [f"-oDir::Cache::pkgcache={directory}/index", "-oDir::Cache::srcpkgcache="]
        self.files = directory / "files"
        """The files of all packages, with the folders of /usr at the top."""
        for name in ("files", "downloads", "wrappers", "lists/partial"):
            (directory / name).mkdir(parents=True)
        (self.files / "usr").symlink_to(".")

    def fetch(self, choices: Iterable[Sequence[str]]) -> None:
        """Download and unpack Debian packages with the libraries that they need.

        choices: lists of alternative package names; the first available package of each list is used.
        """
        try:
            self._download(choices)
        except ImageNotBuilt:  # the system's package lists may be old or missing, and only root can renew those
            self._options += [f"-oDir::State::lists={self._directory}/lists", "-oAcquire::Languages=none"]
            self._run_apt("apt-get", "update", "--error-on=any")
            self._download(choices)
        for package in (self._directory / "downloads").iterdir():
            script = 'set -o pipefail; dpkg-deb --fsys-tarfile "$0" | tar -x --keep-directory-symlink --no-same-owner'
            run("bash", "-c", script, package, cwd=self.files)

    def _run_apt(self, program: str, *arguments: str) -> str:
        return run(program, *self._options, *arguments, cwd=self._directory / "downloads")

    def _download(self, choices: Iterable[Sequence[str]]) -> None:
        known = set(self._run_apt("apt-cache", "pkgnames").split())
        new = {next((name for name in choice if name in known), choice[0]) for choice in choices}
        selected: set[str] = set()
        while new:
            selected |= new
            listing = self._run_apt("apt-cache", "depends", "--important", "-oAPT::Cache::ShowOnlyFirstOr=1", *new)
            new = set(_FOLLOWED.findall(listing)) - selected
        self._run_apt("apt-get", "download", *sorted(selected))

    def find_program(self, name: str) -> Path:
        """Return the path of a program in the unpacked packages."""
        path = shutil.which(name, path=f"{self.files}/bin:{self.files}/sbin:{self.files}/lib/openssh")
        if path is None:
            raise ImageNotBuilt(reason=f"the packages have no program {name} that may run in {self.files}")
        return Path(path)

    def list_libraries(self, name: str) -> list[Path]:
        """Return the shared libraries that a program needs."""
        listing = run(*self._get_loader_command(), "--list", self.find_program(name))
        return [Path(path) for path in re.findall(r"^\s*lib\S+ => (.+) \(0x", listing, re.M)]

    def _get_loader_command(self) -> list[str]:
        return [str(self.files / LIBRARIES / LOADER), "--library-path", str(self.files / LIBRARIES)]

    def run(self, name: str, *arguments: str | Path, stdin: str = "", calls: Sequence[str] = ()) -> str:
        """Run an unpacked program with the unpacked libraries. calls: other unpacked programs that it executes."""
        wrappers = self._directory / "wrappers"
        for program in (name, *calls):
            command = shlex.join([*self._get_loader_command(), str(self.find_program(program))])
            (wrappers / program).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
            (wrappers / program).chmod(0o700)
        environment = {
            "PATH": f"{wrappers}:{os.defpath}",
            "GCONV_PATH": str(self.files / LIBRARIES / "gconv"),
            "MKE2FS_CONFIG": str(self.files / "etc/mke2fs.conf"),
        }
        return run(wrappers / name, *arguments, stdin=stdin, env=environment)
