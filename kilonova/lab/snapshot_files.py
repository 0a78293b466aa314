"""A cloud's state on disk: saving snapshots, and replacing the state for a reset or restore.

The state consists of `databases/`, `images/`, `guests.db`, `agent.db` and `starts.json`. With QEMU guests, `hosts/` and
`volumes/` hold their disks, definitions and memory. A snapshot is a directory `snapshots/NAME/` with the same files and
`snapshot.json`.

A directory is written under a temporary name and renamed when it is complete. So a killed process or a full disk leaves
a whole snapshot or none, and the old state or the new one. Callers run one change at a time.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec

from kilonova import __version__
from kilonova.conf.all_in_one import HOSTS_DIR, VOLUMES_DIR
from kilonova.core import clock, ids, releases
from kilonova.core.errors import Conflict, Invalid, NotFound, Unavailable
from kilonova.sql import file_integrity
from kilonova.sql.sqlite_backup import copy_together

_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_STARTS, _MANIFEST, _IMAGES, _DATABASES = "starts.json", "snapshot.json", "images", "databases"
_STATE: Final = (_DATABASES, _IMAGES, _STARTS, HOSTS_DIR, VOLUMES_DIR, "guests.db*", "agent.db*")
_DRAFT: Final = ".draft"
_NEXT: Final = ".next"  # the complete new state, while the old one is deleted
_ARRIVING: Final = ".arriving"  # the same, while its files are moved to their places
_REPLACED: Final = ".replaced"  # a snapshot, until its successor has its name
_MIN_FREE_BYTES: Final = 16 * 1024**2  # bytes that must be free for a cloud to start and work
_NOT_SAVED: Final = ("identity_tokens",)  # or a crash during a restore would make revoked tokens valid again


class SnapshotNameInvalid(Invalid):
    code = "snapshot_name_invalid"
    message = "A snapshot's name has up to 64 letters, digits, '.', '_' and '-', and begins with a letter or digit."


class SnapshotNotFound(NotFound):
    code, message = "no_such_snapshot", "There is no snapshot {name}. `kilonova snapshot list` shows the saved ones."


class SnapshotExists(Conflict):
    code, message = "snapshot_exists", "The snapshot {name} exists already. Choose another name, or use --replace."


class SnapshotUnusable(Conflict):
    code, message = "snapshot_unusable", "The snapshot {name} cannot be restored: {reason}. The cloud is unchanged."


class StateWriteFailed(Unavailable):
    code, message = "state_not_written", "Kilonova cannot write to {path}: {reason}. Nothing was changed."


class CloudSnapshot(msgspec.Struct, frozen=True, omit_defaults=True):
    """The manifest of a cloud snapshot, stored as snapshot.json.

    program: the Kilonova version that saved it.
    files: sizes in bytes by relative path.
    used: the bytes that they take on disk, which is less for sparse files. It is measured when the manifest is read.
    """

    name: str
    created_at: str
    program: str
    files: dict[str, int]
    used: int = 0


class StartHistory(msgspec.Struct, frozen=True):
    """A cloud's first random seed, and how often the cloud was started with a seed. Stored as starts.json.

    origin: the first seed. It generates the ids of the initial users, images and networks, so these ids survive a
        reset.
    count: the number of seeded starts. It gives each start different random numbers, so that no id is generated twice.
    """

    origin: str
    count: int = 0


class StateFiles:
    """The state files and snapshots in one cloud's directory.

    durable: sync changes to disk so that they survive a power failure.
    initial: a ZIP archive with the state before the first start, if that is not empty.
    """

    def __init__(self, directory: Path, *, durable: bool = True, initial: Path | None = None) -> None:
        self._initial = initial
        self._directory, self._snapshots, self._durable = directory, directory / "snapshots", durable

    def read_start_history(self) -> StartHistory:
        """Return the start history from starts.json, or a new history if the file is missing or unreadable."""
        try:
            return msgspec.json.decode((self._directory / _STARTS).read_bytes(), type=StartHistory)
        except (OSError, msgspec.DecodeError):
            return StartHistory(ids.new_hex())

    def record_start(self, before: StartHistory) -> None:
        """Count a start of the cloud: write the history `before` to starts.json with its count increased by one.

        Raises OSError if the file cannot be written.
        """
        draft = self._directory / f".{_STARTS}.new"
        draft.write_bytes(msgspec.json.encode(StartHistory(before.origin, before.count + 1)))
        self._sync(draft)
        draft.replace(self._directory / _STARTS)

    def require_free_space(self, size: int = 0) -> None:
        """Raise StateWriteFailed unless the disk has room for `size` bytes plus the reserve that a start needs."""
        if shutil.disk_usage(self._directory).free < (needed := size + _MIN_FREE_BYTES):
            raise StateWriteFailed(path=str(self._directory), reason=f"less than {needed >> 20} MB are free")

    # -- snapshots

    def list_snapshots(self) -> list[CloudSnapshot]:
        """Return the snapshots, oldest first."""
        manifests = []
        for path in self._snapshots.glob("*"):
            with suppress(SnapshotNotFound, SnapshotUnusable):
                manifests.append(self._read_manifest(path.name))
        return sorted(manifests, key=lambda snapshot: (snapshot.created_at, snapshot.name))

    def check_name(self, name: str, *, replace: bool) -> None:
        """Check that a cloud snapshot can be saved under this name.

        Raises SnapshotNameInvalid if the name is malformed. Raises SnapshotExists if it is taken, unless `replace` is
        true.
        """
        if not _NAME.fullmatch(name):
            raise SnapshotNameInvalid
        if (self._snapshots / name).exists() and not replace:
            raise SnapshotExists(name=name)

    def save(self, name: str, *, replace: bool) -> CloudSnapshot:
        """Save a consistent snapshot while the cloud runs. QEMU guests must not be running.

        Raises SnapshotNameInvalid, SnapshotExists, StateWriteFailed or an error of `sql.sqlite_backup`.
        """
        self.check_name(name, replace=replace)
        target = self._snapshots / name
        with self._open_draft() as draft:
            self._copy_state(draft)
            files = {str(path.relative_to(draft)): path.stat().st_size for path in draft.rglob("*") if path.is_file()}
            snapshot = CloudSnapshot(name, str(clock.iso_z(clock.utcnow())), __version__, files)
            (draft / _MANIFEST).write_bytes(msgspec.json.encode(snapshot))
            self._sync(*draft.rglob("*"), draft)
            (self._snapshots / _REPLACED).mkdir(mode=0o700, parents=True, exist_ok=True)
            if target.exists():
                target.rename(self._snapshots / _REPLACED / name)
            draft.rename(target)
            self._sync(self._snapshots)
        return self._read_manifest(name)

    def delete(self, name: str) -> None:
        """Delete a snapshot; this works on a full disk. Raises SnapshotNotFound."""
        self._get_snapshot_dir(name).rename(self._directory / _DRAFT)
        self._clean_up()

    def _copy_state(self, draft: Path) -> None:
        here = self._directory

        def link_images() -> None:
            for image in (here / _IMAGES).iterdir():
                if image.is_file() and not image.suffix:
                    with suppress(FileNotFoundError):  # its record is deleted already
                        _link(image, draft / _IMAGES / image.name)

        databases = (*(here / _DATABASES).glob("*.db"), *here.glob("guests.db"), here / "agent.db")
        copy_together({path: draft / path.relative_to(here) for path in databases}, link_images, emptied=_NOT_SAVED)
        for path in (*(here / HOSTS_DIR).rglob("*"), *(here / VOLUMES_DIR).rglob("*")):
            if path.is_file():
                _copy_disk(path, draft / path.relative_to(here))
        (draft / _STARTS).write_bytes(msgspec.json.encode(self.read_start_history()))

    def _get_snapshot_dir(self, name: str) -> Path:
        if not _NAME.fullmatch(name) or not (self._snapshots / name).is_dir():
            raise SnapshotNotFound(name=name)
        return self._snapshots / name

    def _read_manifest(self, name: str) -> CloudSnapshot:
        try:
            manifest = msgspec.json.decode(
                ((folder := self._get_snapshot_dir(name)) / _MANIFEST).read_bytes(), type=CloudSnapshot
            )
            used = sum(path.lstat().st_blocks * 512 for path in folder.rglob("*") if path.is_file())
        except (OSError, msgspec.DecodeError) as error:
            raise SnapshotUnusable(name=name, reason=f"its file {_MANIFEST} cannot be read") from error
        return msgspec.structs.replace(manifest, name=name, used=used)

    # -- replacing the state

    def prepare(self, name: str | None) -> None:
        """Stage the files that will replace the cloud's current state, for a restore or a reset.

        name: the snapshot to restore; None for the state before the first start. `apply_prepared` then puts the files
        in place. Raises SnapshotNotFound, SnapshotUnusable or StateWriteFailed.
        """
        with self._open_draft() as draft:
            if name is None:
                (draft / _STARTS).write_bytes(msgspec.json.encode(StartHistory(self.read_start_history().origin)))
                self._unpack_initial(draft)
            else:
                self._copy_snapshot(self._read_manifest(name), draft)
            self.require_free_space()
            self._sync(*draft.rglob("*"), draft)
            draft.rename(self._directory / _NEXT)

    @property
    def prepared(self) -> bool:
        """Whether a new state is staged, so that `apply_prepared` will delete the current state."""
        return (self._directory / _NEXT).exists()

    def apply_prepared(self) -> None:
        """Replace the current state with the staged state, if any, and finish a swap that a crash interrupted.

        The cloud must be stopped. Raises OSError, after which the call can be repeated.
        """
        here = self._directory
        if self.prepared:
            self._sync(here)
            for path in [path for pattern in _STATE for path in here.glob(pattern)]:
                _remove(path)
            (here / _NEXT).rename(here / _ARRIVING)
        if (here / _ARRIVING).exists():
            for path in list((here / _ARRIVING).iterdir()):
                path.rename(here / path.name)
            (here / _ARRIVING).rmdir()
            self._sync(here)
        self._clean_up()

    def _unpack_initial(self, draft: Path) -> None:
        if self._initial is None:
            return
        try:
            with zipfile.ZipFile(self._initial) as archive:
                archive.extractall(draft)
        except (FileNotFoundError, zipfile.BadZipFile, zlib.error) as error:
            raise SnapshotUnusable(name=self._initial.name, reason="it is missing or damaged") from error

    def _copy_snapshot(self, snapshot: CloudSnapshot, draft: Path) -> None:
        name, folder = snapshot.name, self._get_snapshot_dir(snapshot.name)
        if releases.is_older(__version__, snapshot.program):
            raise SnapshotUnusable(name=name, reason=f"it is from the newer Kilonova {snapshot.program}")
        present = {str(path.relative_to(folder)): path.stat().st_size for path in folder.rglob("*")}
        for file, size in snapshot.files.items():
            if present.get(file) != size or not _is_intact(folder / file):
                raise SnapshotUnusable(name=name, reason=f"its file {file} is missing or damaged")
            if Path(file).parent.name == _IMAGES:
                _link(folder / file, draft / file)
            elif Path(file).parts[0] in (HOSTS_DIR, VOLUMES_DIR):
                _copy_disk(folder / file, draft / file)
            else:
                shutil.copyfile(folder / file, draft / file)

    # -- drafts

    @contextmanager
    def _open_draft(self) -> Iterator[Path]:
        """Yield an empty temporary state directory for the caller to fill and rename.

        An OSError is converted to StateWriteFailed.
        """
        draft = self._directory / _DRAFT
        try:
            for path in (draft, draft / _DATABASES, draft / _IMAGES):
                path.mkdir(mode=0o700)
            yield draft
        except OSError as error:
            raise StateWriteFailed(path=str(self._directory), reason=(error.strerror or str(error)).lower()) from error
        finally:
            self._clean_up()

    def _clean_up(self) -> None:
        """Delete the temporary directory of an unfinished write.

        If the overwriting of a snapshot was interrupted, the old snapshot is put back.
        """
        draft = self._directory / _DRAFT
        shutil.rmtree(draft, ignore_errors=True)
        for old in list((self._snapshots / _REPLACED).glob("*")):
            place = self._snapshots / old.name
            old.rename(draft if place.exists() else place)
            shutil.rmtree(draft, ignore_errors=True)

    def _sync(self, *paths: Path) -> None:
        for path in paths if self._durable else ():
            descriptor = os.open(path, os.O_RDONLY)
            try:
                os.fsync(descriptor)
            finally:
                os.close(descriptor)


def _link(image: Path, target: Path) -> None:
    """Hard-link an image file, which is safe because image data never changes; copy it if linking fails."""
    try:
        os.link(image, target)
    except OSError:
        shutil.copyfile(image, target)


def _copy_disk(source: Path, target: Path) -> None:
    """Copy a disk file, keeping it sparse. On Btrfs and XFS the copy shares the original's blocks."""
    target.parent.mkdir(parents=True, exist_ok=True)
    result = subprocess.run(
        ["cp", "--reflink=auto", "--preserve", "--", source, target], capture_output=True, text=True
    )
    if result.returncode:
        raise OSError(result.stderr.strip().rpartition(": ")[2])


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink()


def _is_intact(path: Path) -> bool:
    try:
        if path.suffix == ".db":
            file_integrity.check(path)
    except file_integrity.DatabaseFileDamaged:
        return False
    return True
