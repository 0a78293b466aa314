"""Builds the `tiny` guest image and caches it in the user's cache directory, for use by later clouds."""

from __future__ import annotations

import hashlib
import os
import shutil
from pathlib import Path
from typing import Final

from kilonova.disk_images import files, qemu_img
from kilonova.tiny_image import disk, filesystems
from kilonova.tiny_image.packages import ImageNotBuilt, Packages

NAME: Final = "tiny"
PROPERTIES: Final = {
    "os_type": "linux",
    "os_admin_user": "root",
    "hw_qemu_guest_agent": "yes",
    "hw_cdrom_bus": "scsi",  # Debian's cloud kernel has no SATA driver, and a search for IDE drives is slow
}
_PACKAGES: Final = (
    ("linux-image-cloud-amd64", "linux-image-virtual"),  # Debian, Ubuntu
    ("systemd-boot-efi", "systemd"),  # since and before 2023
    *((name,) for name in ("busybox-static", "ca-certificates", *filesystems.PROGRAMS)),
    *((name,) for name in ("mtools", "syslinux", "syslinux-common", "zstd")),
)


def get_cache_path() -> Path:
    """Return the path of the cached image, which may not exist yet. Its name has a hash of this package's files."""
    sources = (path for path in Path(__file__).parent.rglob("*") if path.is_file() and path.suffix != ".pyc")
    digest = hashlib.sha256(b"".join(map(Path.read_bytes, sorted(sources)))).hexdigest()
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "kilonova" / f"{NAME}-{digest[:12]}.qcow2"


def build(target: Path) -> None:
    """Build the image and write it atomically as qcow2. Raises ImageNotBuilt if that fails."""
    work = target.absolute().with_suffix(".build")  # not in /tmp, which may forbid programs
    try:
        with files.locked(target):
            shutil.rmtree(work, ignore_errors=True)
            try:
                _build(work, target)
            finally:
                shutil.rmtree(work, ignore_errors=True)
    except OSError as error:
        raise ImageNotBuilt(reason=str(error).rstrip(".")) from error


def _build(work: Path, target: Path) -> None:
    packages = Packages(work / "packages")
    packages.fetch(_PACKAGES)
    filesystems.make_root(packages, work / "root")
    filesystems.make_initrd(packages, work / "initial", work / "initrd")
    disk.write(packages, work / "root", work / "initrd", work / "disk")
    with files.create_atomically(target) as partial:
        qemu_img.convert(work / "disk", "raw", partial, "qcow2")
