"""Builds the container images that replace kolla's, from packaging/kolla/Containerfile.

It needs Podman and mmdebstrap, and no image registry: the base image is made from Debian's packages.
"""

from __future__ import annotations

import os
import shutil
import ssl
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from tools.programs import Failure, run

_SHARED: Final = dict.fromkeys(("nova-novncproxy", "nova-serialproxy", "nova-spicehtml5proxy"), "nova-scheduler")
"""The images that have no target of their own in the Containerfile, with the image that they equal."""
NAMES: Final = ("nova-api", "nova-conductor", "nova-scheduler", "nova-compute", "nova-ssh", "placement-api", *_SHARED)
_BASE: Final = "localhost/kilonova-build/debian"
_LOCKS: Final = ("production", "kolla-images", "kolla")
_SOURCES: Final = (
    "deb http://deb.debian.org/debian bookworm main",
    "deb http://deb.debian.org/debian bookworm-updates main",
    "deb http://deb.debian.org/debian-security bookworm-security main",
)


def format_name(name: str, version: str) -> str:
    """Return the full name of one of `NAMES`."""
    return f"localhost/kilonova/{name}:{version}"


def check_machine() -> None:
    """Raise Failure if a program is missing."""
    for program in ("podman", "runc", "mmdebstrap"):
        if shutil.which(program) is None:
            raise Failure(f"The images need {program}. On Debian: apt-get install podman runc mmdebstrap")


class Builder:
    """Podman with its images in a folder. A later Builder for the same folder reuses the layers that are there."""

    def __init__(self, storage: Path, scratch: Path) -> None:
        self._scratch = scratch
        self._command = ("podman", "--runtime=runc", "--events-backend=none", f"--root={storage}")

    def podman(self, *words: str | Path) -> str:
        """Run a command of Podman, and return its output. Raises Failure."""
        return run(self._scratch, *self._command, *words)

    def build_image(self, context: Path, target: str, *options: str) -> None:
        """Build a target of the Containerfile in `context`. Raises Failure."""
        limits = ("--ulimit=nofile=4096:4096", "--ulimit=nproc=4096:4096")  # the defaults exceed those of some hosts
        usual = ("--layers", "--format=docker", "--network=host", "--pull=never", *limits)
        self.podman("build", *usual, f"--target={target}", *options, context)

    def build(self, source: Path, wheel: Path, version: str, *helpers: str) -> None:
        """Build `NAMES` from a source tree and its wheel. helpers: further targets to name. Raises Failure."""
        if not self.podman("images", "--quiet", _BASE):
            self._build_base()
        context = self._scratch / f"context-{version}"
        shutil.copytree(source / "packaging/kolla", context, ignore=shutil.ignore_patterns("__pycache__"))
        shutil.copy(wheel, context)
        (context / "requirements").mkdir()
        for lock in _LOCKS:
            shutil.copy(source / f"requirements/{lock}.lock", context / "requirements")
        for path in context.rglob("*"):  # whatever the umask of the checkout was
            path.chmod(0o755 if path.stat().st_mode & 0o100 else 0o644)
        options = [f"--build-arg=BASE={_BASE}", *list_pip_options()]
        for name in (*NAMES, *helpers):
            if name in _SHARED:
                self.podman("tag", format_name(_SHARED[name], version), format_name(name, version))
            else:
                self.build_image(context, name, *options, f"--tag={format_name(name, version)}")

    def save(self, version: str, target: Path) -> Path:
        """Write all images to one archive in `target`, which `podman load` and `docker load` read. Raises Failure."""
        archive = target / f"kilonova-{version}-kolla-images.tar"
        archive.unlink(missing_ok=True)
        self.podman("save", "--multi-image-archive", "-o", archive, *(format_name(name, version) for name in NAMES))
        return archive

    def _build_base(self) -> None:
        slim = [f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ("doc", "info", "locale", "man")]
        options = (
            "--dpkgopt=path-include=/usr/share/doc/*/copyright",
            "--dpkgopt=force-unsafe-io",
            '--customize-hook=rm "$1/etc/resolv.conf" "$1/etc/hostname"',  # copies of the building machine's
        )
        run(self._scratch, "mmdebstrap", "--variant=minbase", *slim, *options, "bookworm", "base.tar", *_SOURCES)
        self.podman("import", "base.tar", _BASE)


@contextmanager
def open_builder(storage: Path | None = None) -> Iterator[Builder]:
    """Yield a Builder. Without `storage` it starts from nothing, so the images get Debian's newest packages."""
    with tempfile.TemporaryDirectory() as folder:
        builder = Builder(storage or Path(folder, "storage"), Path(folder))
        try:
            yield builder
        finally:
            if storage is None:  # without root, only Podman can delete the files of images
                builder.podman("rmi", "--all", "--force")


def build(source: Path, wheel: Path, target: Path, version: str) -> Path:
    """Build the images from nothing, and return the path of their archive in `target`. Raises Failure."""
    with open_builder() as builder:
        builder.build(source, wheel, version)
        return builder.save(version, target)


def list_pip_options() -> list[str]:
    """Return the options of a build that give pip this machine's index, and the CAs that it needs behind a proxy."""
    usual = ssl.get_default_verify_paths().cafile or "/etc/ssl/certs/ca-certificates.crt"
    trusted = os.environ.get("PIP_CERT") or usual
    index = os.environ.get("PIP_INDEX_URL")
    return [f"--secret=id=certificates,src={trusted}", *([f"--build-arg=PIP_INDEX_URL={index}"] if index else [])]
