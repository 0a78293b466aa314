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
import json
import shutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from kilonova.core.data_classes import dataclass
from kilonova.disk_images.files import create_atomically, list_matching
from kilonova.virt.driver import Keep

IMAGE_CACHE: Final = "_base"
CACHE_RECORDS: Final = "_base_records"
PARTIAL: Final = ".part"
RESCUE_FILES: Final = "*.rescue"
TPM_KEY: Final = "tpm.json"
ROOT_DISK: Final = "disk"
QCOW2: Final = "qcow2"
RAW: Final = "raw"
BLANK_DISKS: Final = ("disk.eph*", "disk.local", "disk.swap")
NOVAS_FORMATS: Final = "disk.info"
"""The file in which nova-compute keeps the format of each disk, by its path."""

_DELETE_ATTEMPTS: Final = 100
_OWNER: Final = "owner"
_LENDER: Final = "lender"
_VERSION: Final = "version"
_BACKEND: Final = "backend"
_DATA: Final = ("disk*", "kernel", "ramdisk", "console.log*", "nvram.fd", "tpm", TPM_KEY)
DELETED_TO_KEEP: Final[Mapping[Keep, tuple[str, ...]]] = {
    "all": (RESCUE_FILES,),
    "root": (RESCUE_FILES, *BLANK_DISKS),
    "ephemeral": (RESCUE_FILES, "disk", "disk.config", "kernel", "ramdisk", "console.log*", "nvram.fd", "tpm", TPM_KEY),
}


@dataclass(frozen=True, slots=True)
class GuestDirectory:
    """A guest's directory on its host, which need not exist. During a resize, a guest has two."""

    path: Path

    @property
    def root_disk(self) -> Path:
        """The path of the root disk."""
        return self.path / ROOT_DISK

    @property
    def console_log(self) -> Path:
        """The path of the serial console log."""
        return self.path / "console.log"

    @property
    def nvram(self) -> Path:
        """The path of the guest's UEFI variable store."""
        return self.path / "nvram.fd"

    @property
    def tpm(self) -> Path:
        """The path where the guest's TPM state is saved until its next start, when it returns to libvirt."""
        return self.path / "tpm"

    @property
    def domain_xml(self) -> Path:
        """The path of the saved domain XML of a resize's inactive guest, which is not defined in libvirt."""
        return self.path / "domain.xml"

    @property
    def packed_marker(self) -> Path:
        """The path of a marker file that allows the destination of a resize to rename this directory."""
        return self.path / "packed"

    @property
    def owner(self) -> str | None:
        """The name of the host that may delete the directory."""
        return self._read(_OWNER)

    @property
    def version(self) -> str | None:
        """The directory's role in the latest resize, if any, as `bus.guest.format_mark` writes it."""
        return self._read(_VERSION)

    @property
    def server(self) -> str:
        """The id of the guest's server."""
        return self.path.name.partition(".")[0]

    @property
    def backend(self) -> str | None:
        """The back end of the guest's local disks: qcow2, raw or the URL of a Ceph pool. None if it has no disks yet.

        It is never probed, because a guest can write any header into a raw disk.
        """
        return self._read(_BACKEND) or (self._get_usual_backend() if list_matching(self.path, "disk*") else None)

    @property
    def pool(self) -> str | None:
        """The URL of the Ceph pool that has the guest's local disks; None if they are files."""
        return None if (backend := self.backend) in (QCOW2, RAW) else backend

    @property
    def data_files(self) -> tuple[str, ...]:
        """The names of the files to transfer when the guest migrates."""
        paths = (path for pattern in _DATA for path in list_matching(self.path, pattern))
        return tuple(sorted(path.name for path in paths if path.suffix != PARTIAL))

    def get_migration_state_path(self, host: str) -> Path:
        """Return the path of a host's state file for the guest's latest live migration."""
        return self.path / f"migration.{host}.json"

    def get_arrival_marker(self, host: str) -> Path:
        """Return the path of a file that allows a host to take the guest's disks in Ceph from another host."""
        return self.path / f"arriving.{host}"

    def set_backend(self, backend: str) -> None:
        """Record the back end of the guest's local disks. Call this before creating one."""
        if (self._read(_BACKEND) or self._get_usual_backend()) != backend:
            self._write(_BACKEND, backend)

    def set_version(self, version: str) -> None:
        """Write the label that says whether this directory is the original or the copy of a resize."""
        self._write(_VERSION, version)

    def belongs_to(self, host: str) -> bool:
        """Return whether this guest directory belongs to the host, which may then delete it.

        A directory that has guest files but names no owning host was created by other software, and must not be
        deleted.
        """
        owner = self.owner
        return owner == host or (owner is None and set(self.data_files) <= {self.tpm.name})

    def is_shared_with(self, host: str) -> bool:
        """Return whether the directory exists and is another host's, also if `host` has claimed it tentatively."""
        return not self.belongs_to(host) or self._read(_LENDER) is not None

    def claim(self, host: str) -> None:
        """Create the directory if it is missing, and make the host its owner."""
        self.path.mkdir(parents=True, exist_ok=True)
        if self.owner != host:
            self._write(_OWNER, host)

    def transfer_ownership(self, host: str, to: str) -> None:
        """Transfer ownership of the directory to host `to`, if `host` owns it."""
        if self.owner == host:
            self._write(_OWNER, to)

    def claim_tentatively(self, host: str) -> None:
        """Make the host the directory's owner, remembering a different previous owner, as in an evacuation.

        Until `confirm_claim` is called, `restore_owner` can give the directory back.
        """
        if (owner := self.owner) and owner != host and self._read(_LENDER) is None:
            self._write(_LENDER, owner)
        self.claim(host)

    def confirm_claim(self, host: str) -> None:
        """Make the host's tentative claim of the directory permanent."""
        if self.owner == host:
            delete(self.path / _LENDER)

    def restore_owner(self, host: str) -> None:
        """Give a guest directory back to the host that owned it before, unless `host` has confirmed its takeover."""
        if self.owner == host and (lender := self._read(_LENDER)):
            self._write(_OWNER, lender)
            delete(self.path / _LENDER)

    def list_files(self) -> set[Path]:
        """Return the paths in the directory, except the owner file."""
        return set(list_matching(self.path)) - {self.path / _OWNER}

    def delete(self, keep: Keep = "nothing") -> None:
        """Delete the directory or, if `keep` names disks to preserve, only the other files."""
        if keep in DELETED_TO_KEEP:
            self.delete_files(*DELETED_TO_KEEP[keep])
            return
        for path in (
            *self.list_files(),
            self.path,
        ):  # the owner goes last, so that an interrupted deletion is found again
            delete(path)

    def delete_records(self) -> None:
        """Delete the files that only Kilonova reads."""
        self.delete_files(_BACKEND, _VERSION, _LENDER, "migration.*.json", "arriving.*", _OWNER)

    def delete_files(self, *patterns: str) -> None:
        """Delete the files that match any of the glob patterns."""
        for pattern in patterns:
            for path in list_matching(self.path, pattern):
                delete(path)

    def _get_usual_backend(self) -> str:
        """Return the back end of a directory that names none. It may be one of Nova's, whose domain was undefined."""
        with suppress(ValueError):
            formats = json.loads(self._read(NOVAS_FORMATS) or "{}")
            if {kind for path, kind in formats.items() if not path.endswith("disk.config")} == {RAW}:
                return RAW
        return QCOW2

    def _read(self, name: str) -> str | None:
        try:
            return (self.path / name).read_text().strip() or None
        except FileNotFoundError:
            return None

    def _write(self, name: str, text: str) -> None:
        with create_atomically(self.path / name) as partial:
            partial.write_text(text + "\n")


def delete(path: Path) -> None:
    """Delete a file or directory tree if it exists.

    Files may appear in the tree and disappear during the deletion, because a guest can be removed while it is still
    starting.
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
