"""The files of a guest on its host.

    INSTANCES/_base/            the image cache
    INSTANCES/_base_records/    which of its files Kilonova has created
    INSTANCES/SERVER/           the current version of a guest
    INSTANCES/SERVER.SUFFIX/    its other version during a resize, with the definition of its domain

Several hosts may share INSTANCES. So each directory names the host that owns it, and no other host deletes it.
A file whose name ends in `.part` is being written.
"""

from __future__ import annotations

import errno
import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from kilonova.disk_images.files import created
from kilonova.virt.driver import Keep

IMAGE_CACHE: Final = "_base"
CACHE_RECORDS: Final = "_base_records"
PARTIAL: Final = ".part"
RESCUE_FILES: Final = "*.rescue"

_DELETE_ATTEMPTS: Final = 100
_OWNER: Final = "owner"
_LENDER: Final = "lender"
_VERSION: Final = "version"
_DATA: Final = ("disk*", "kernel", "ramdisk", "console.log*", "nvram.fd", "tpm")
_DELETED_TO_KEEP: Final[Mapping[Keep, tuple[str, ...]]] = {
    "all": (),
    "root": ("disk.eph*", "disk.swap"),
    "ephemeral": ("disk", "disk.config", "kernel", "ramdisk", "console.log*", "nvram.fd", "tpm"),
}


@dataclass(frozen=True, slots=True)
class GuestDirectory:
    """The directory of one version of a guest. It need not exist."""

    path: Path

    @property
    def root_disk(self) -> Path:
        """The disk that was made from the image."""
        return self.path / "disk"

    @property
    def console_log(self) -> Path:
        """What the guest wrote on its serial port."""
        return self.path / "console.log"

    @property
    def nvram(self) -> Path:
        """The variables of its UEFI firmware."""
        return self.path / "nvram.fd"

    @property
    def tpm(self) -> Path:
        """The state of its TPM, between `tpm.stow` and the next start."""
        return self.path / "tpm"

    @property
    def domain_xml(self) -> Path:
        """The definition of a version that is not the current one, and so is unknown to libvirt."""
        return self.path / "domain.xml"

    @property
    def packed(self) -> Path:
        """Exists while the destination of a resize may set this directory aside."""
        return self.path / "packed"

    @property
    def owner(self) -> str | None:
        """The name of the host that may delete the directory."""
        return self._read(_OWNER)

    @property
    def version(self) -> str | None:
        """What `mark` has written: the latest resize, and which of its two versions this is."""
        return self._read(_VERSION)

    @property
    def data(self) -> tuple[str, ...]:
        """The names of the files that go with the guest when it moves."""
        return tuple(sorted(path.name for name in _DATA for path in self.path.glob(name) if path.suffix != PARTIAL))

    def migration_note(self, host: str) -> Path:
        """What a host has noted about the latest live migration."""
        return self.path / f"migration.{host}.json"

    def mark(self, version: str) -> None:
        """Set the `version`."""
        self._write(_VERSION, version)

    def belongs_to(self, host: str) -> bool:
        """Return whether the host may delete it.

        One with a guest's files and without an owner was made by someone else.
        """
        owner = self.owner
        return owner == host or (owner is None and set(self.data) <= {self.tpm.name})

    def claim(self, host: str) -> None:
        """Create the directory if it is missing, and make the host its owner."""
        self.path.mkdir(parents=True, exist_ok=True)
        if self.owner != host:
            self._write(_OWNER, host)

    def pass_on(self, host: str, to: str) -> None:
        """Make another host the owner, if this one is."""
        if self.owner == host:
            self._write(_OWNER, to)

    def borrow(self, host: str) -> None:
        """Claim the directory. If it is another host's, as in an evacuation, `give_back` undoes that until `keep`."""
        if (owner := self.owner) and owner != host and self._read(_LENDER) is None:
            self._write(_LENDER, owner)
        self.claim(host)

    def keep(self, host: str) -> None:
        """Have a directory that the host has borrowed stay with it."""
        if self.owner == host:
            delete(self.path / _LENDER)

    def give_back(self, host: str) -> None:
        """Return a directory that the host has borrowed."""
        if self.owner == host and (lender := self._read(_LENDER)):
            self._write(_OWNER, lender)
            delete(self.path / _LENDER)

    def files(self) -> set[Path]:
        """What it contains, except for the name of its owner."""
        return set(self.path.glob("*")) - {self.path / _OWNER}

    def delete(self, keep: Keep = "nothing") -> None:
        """Delete the directory, or the files that are not to be kept."""
        if keep != "nothing":
            self.delete_files(RESCUE_FILES, *_DELETED_TO_KEEP[keep])
            return
        for path in (*self.files(), self.path):  # the owner goes last, so that an interrupted deletion is found again
            delete(path)

    def delete_files(self, *patterns: str) -> None:
        """Delete the files whose names match."""
        for pattern in patterns:
            for path in list(self.path.glob(pattern)):
                delete(path)

    def _read(self, name: str) -> str | None:
        try:
            return (self.path / name).read_text().strip() or None
        except FileNotFoundError:
            return None

    def _write(self, name: str, text: str) -> None:
        with created(self.path / name) as partial:
            partial.write_text(text + "\n")


def delete(path: Path) -> None:
    """Delete a file or a tree. One that is not there is done.

    A removal does not wait for a start, so files may appear in a tree and disappear from it during the deletion.
    """
    for attempts_left in reversed(range(_DELETE_ATTEMPTS)):
        try:
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            else:
                path.unlink(missing_ok=True)
            return
        except OSError as error:
            if error.errno not in (errno.ENOENT, errno.ENOTEMPTY) or not attempts_left:
                raise
