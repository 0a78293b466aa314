"""`kilonova backup`: makes a consistent copy of a running or stopped cloud for `kilonova restore`.

A backup is a directory with the files of the state directory and `backup.json`, which contains the program's version,
the time, and the size and SHA-256 digest of each file. The directory appears only when it is complete.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from kilonova import __version__
from kilonova.cmd.support import qemu_guests, state_dir
from kilonova.core import clock, errors, ids
from kilonova.core.data_classes import dataclass

MANIFEST: Final = "backup.json"
FORMAT: Final = 1
_CHUNK: Final = 1024 * 1024
_NOT_COPIED: Final = frozenset(("lock", "process.json", "clouds.yaml", "openrc", "kilonova.out", state_dir.CLIENT))
"""Files that each start writes again, or that belong to the running process."""
_DATABASE_OR_LOG: Final = re.compile(r"\.db(-\w+)?$|\.log(\.|$)")


class CloudNotFound(errors.NotFound):
    code, message = "no_cloud", "There is no cloud in {path}."


class DatabasesOnServer(errors.Conflict):
    code = "databases_on_server"
    message = (
        "The cloud in {path} keeps databases on a server ({names} are not files): back those up with the server's own"
        " tools, then the files with --files-only."
    )


class GuestsNotCopied(errors.Conflict):
    code = "guests_not_copied"
    message = (
        "The cloud in {path} has QEMU guests, whose disks a backup would lack. Use `kilonova snapshot save`, or end"
        " them with `kilonova down --guests` and copy the directory with `cp -a`; the copy works at this path only."
    )


class BackupExists(errors.Conflict):
    code, message = "backup_exists", "{path} exists and is not an empty directory: choose another path."


class BackupFailed(errors.Unavailable):
    code, message = "backup_failed", "The backup could not be written to {path}: {reason}. Nothing was kept there."


@dataclass(frozen=True)
class BackupContents:
    """The files in a backup by relative path, with size in bytes and SHA-256 digest."""

    files: dict[str, dict[str, Any]]

    @property
    def size(self) -> int:
        """The total size in bytes."""
        return sum(int(file["size"]) for file in self.files.values())


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova backup` to its argument parser."""
    parser.add_argument(
        "directory", type=Path, metavar="DIRECTORY", help="new or empty directory to write the backup to"
    )
    text = "copy only the files; for a cloud whose database server is backed up separately, or `kilonova embedded`"
    parser.add_argument("--files-only", action="store_true", help=text)
    state_dir.configure(parser)


def run(arguments: argparse.Namespace) -> int:
    """Make the backup and print its size."""
    os.umask(0o077)  # the backup contains passwords
    source, target = state_dir.get_path(arguments), arguments.directory.absolute()
    contents = back_up(source, target, files_only=arguments.files_only)
    print(f"Copied the cloud in {source} to {target}: {len(contents.files)} files, {contents.size / 2**20:.1f} MiB")
    return 0


def back_up(source: Path, target: Path, *, files_only: bool = False) -> BackupContents:
    """Copy the cloud in the state directory `source` to the new directory `target`.

    files_only: skip databases on a database server, which has its own backup tools. Then `source` may also be the
        `state_path` of `kilonova embedded`.
    Raises the errors of this module and of `sql.sqlite_backup`.
    """
    embedded = not (source / "state.json").exists()
    if embedded and not (files_only and (source / "images").is_dir()):
        raise CloudNotFound(path=str(source))
    if qemu_guests.are_enabled(source):
        raise GuestsNotCopied(path=str(source))
    missing = _list_external_databases(source)
    if missing and not files_only:
        raise DatabasesOnServer(path=str(source), names=", ".join(missing))
    databases = [*(source / "databases").glob("*.db"), *source.glob("*.db")]
    if target.exists() and (not target.is_dir() or any(target.iterdir())):
        raise BackupExists(path=str(target))
    with _stage_directory(target) as draft:
        _copy_databases(source, draft, databases)
        made_at = clock.iso_z(clock.utcnow())
        contents = BackupContents({str(path.relative_to(draft)): _describe_file(path) for path in _list_files(draft)})
        document = {"format": FORMAT, "program": __version__, "made_at": made_at, "files": contents.files}
        document |= {"embedded": True} if embedded else {}
        state_dir.write_private(draft / MANIFEST, json.dumps(document, indent=1) + "\n")
    return contents


def _list_external_databases(source: Path) -> list[str]:
    """Return the names of the cloud's databases that are not SQLite files in the state directory."""
    from kilonova.conf.database_urls import CELL0_FILE, FILES
    from kilonova.conf.groups.embedded import SERVICES

    names = sorted({*FILES.values(), CELL0_FILE, *SERVICES})
    return [name for name in names if not (source / "databases" / f"{name}.db").exists()]


def _copy_databases(source: Path, draft: Path, databases: list[Path]) -> None:
    """Copy a cloud's databases, as of one instant, and its other files into the unfinished backup `draft`.

    Images are hard-linked at the same instant and copied afterwards.
    """
    from kilonova.sql.sqlite_backup import copy_together

    with _open_image_links(source / "images") as linked:
        (draft / "databases").mkdir(mode=0o700)
        copy_together({path: draft / path.relative_to(source) for path in databases}, linked.link_all)
        for path in source.iterdir():
            if path.is_file() and path.name not in _NOT_COPIED and not _DATABASE_OR_LOG.search(path.name):
                shutil.copyfile(path, draft / path.name)
        shutil.copytree(linked.directory, draft / "images")


class _LinkedImages:
    """A directory of hard links to all images, which protects them from deletion until they are copied."""

    def __init__(self, images: Path) -> None:
        self._images, self.directory = images, images / f".backup-{ids.new_hex()}"

    def link_all(self) -> None:
        """Link every image, or copy it if the file system has no hard links."""
        self.directory.mkdir(mode=0o700)
        for image in self._images.iterdir():
            if image.is_file() and not image.suffix:
                try:
                    os.link(image, self.directory / image.name)
                except PermissionError:
                    shutil.copyfile(image, self.directory / image.name)


@contextmanager
def _open_image_links(images: Path) -> Iterator[_LinkedImages]:
    for stale in images.glob(".backup-*"):  # left by a backup that was killed
        shutil.rmtree(stale, ignore_errors=True)
    linked = _LinkedImages(images)
    try:
        yield linked
    finally:
        shutil.rmtree(linked.directory, ignore_errors=True)


@contextmanager
def _stage_directory(target: Path) -> Iterator[Path]:
    """Yield a temporary directory, which is renamed to `target` on success and deleted on error."""
    draft = target.with_name(f".{target.name}.partial")
    try:
        shutil.rmtree(draft, ignore_errors=True)
        draft.mkdir(mode=0o700, parents=True)
        yield draft
        for path in _list_files(draft):
            _sync(path)
        draft.rename(target)
    except OSError as error:
        raise BackupFailed(path=str(target), reason=(error.strerror or str(error)).lower()) from error
    finally:
        shutil.rmtree(draft, ignore_errors=True)


def _list_files(directory: Path) -> list[Path]:
    return sorted(path for path in directory.rglob("*") if path.is_file())


def _describe_file(path: Path) -> dict[str, Any]:
    return {"size": path.stat().st_size, "sha256": hash_file(path)}


def hash_file(path: Path, also: Callable[[bytes], object] = len) -> str:
    """Return the SHA-256 hex digest of a file.

    also: a callback that receives each chunk as it is read.
    """
    hasher = hashlib.sha256()
    with path.open("rb") as file:
        while chunk := file.read(_CHUNK):
            hasher.update(chunk)
            also(chunk)
    return hasher.hexdigest()


def _sync(path: Path) -> None:
    with path.open("rb") as file:
        os.fsync(file.fileno())
