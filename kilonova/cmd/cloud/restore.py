"""`kilonova restore`: recreates a cloud's state directory from a backup made by `kilonova backup`."""

from __future__ import annotations

import argparse
import json
from pathlib import Path
from typing import Any, Final

from kilonova.cmd.cloud.backup import FORMAT, MANIFEST, hash_file
from kilonova.cmd.support import state_dir
from kilonova.cmd.support.state_dir import StateDir
from kilonova.core import errors

_STATE_FILE: Final = "state.json"  # copied last, because a directory with it counts as a cloud


class BackupNotFound(errors.NotFound):
    code, message = "no_backup", "{path} is not a backup: it has no readable {name}."


class BackupTooNew(errors.Conflict):
    code = "backup_newer"
    message = "The backup {path} was made by Kilonova {program}, which is newer than this one: use that version."


class BackupDamaged(errors.Conflict):
    code, message = "backup_damaged", "The backup {path} is damaged: {file} {what}. Nothing was restored."


class RestoreFailed(errors.Unavailable):
    code, message = "restore_failed", "The backup could not be restored to {path}: {reason}. Nothing was kept there."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova restore` to its argument parser."""
    parser.add_argument(
        "directory", type=Path, metavar="DIRECTORY", help="backup directory written by `kilonova backup`"
    )
    state_dir.configure(parser)


def run(arguments: argparse.Namespace) -> int:
    """Restore the backup and print the command that starts the restored cloud."""
    backup, target = arguments.directory.absolute(), state_dir.get_path(arguments)
    document = _read_manifest(backup)
    with state_dir.acquire_empty(target) as directory:
        _copy(backup, directory, document)
    option = state_dir.format_option(target)
    command = "kilonova embedded, with this directory as state_path" if document["embedded"] else f"kilonova up{option}"
    print(f"Restored the cloud of {document['made_at']} to {target}; start it with: {command}")
    return 0


def _read_manifest(backup: Path) -> dict[str, Any]:
    try:
        document = json.loads((backup / MANIFEST).read_text(encoding="utf-8"))
        files = {Path(name): file["sha256"] for name, file in document["files"].items()}
        header = {"format": int(document["format"]), "program": document["program"], "made_at": document["made_at"]}
    except (OSError, ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError) as error:
        raise BackupNotFound(path=str(backup), name=MANIFEST) from error
    if header["format"] > FORMAT:
        raise BackupTooNew(path=str(backup), program=header["program"])
    for name in files:
        if name.is_absolute() or ".." in name.parts:
            raise BackupDamaged(path=str(backup), file=str(name), what="points outside the directory")
    header["embedded"] = bool(document.get("embedded"))
    if Path(_STATE_FILE) not in files and not header["embedded"]:
        raise BackupDamaged(path=str(backup), file=_STATE_FILE, what="is missing")
    return header | {"files": files}


def _copy(backup: Path, directory: StateDir, document: dict[str, Any]) -> None:
    """Copy and verify all files. `state.json`, which marks the directory as a cloud, is copied last."""
    files: dict[Path, str] = document["files"]
    try:
        for name in sorted(files, key=lambda name: name == Path(_STATE_FILE)):
            _copy_file(backup, directory.path, name, files[name])
    except OSError as error:
        directory.clear()
        raise RestoreFailed(path=str(directory.path), reason=(error.strerror or str(error)).lower()) from error
    except BaseException:
        directory.clear()
        raise


def _copy_file(backup: Path, target: Path, name: Path, expected: str) -> None:
    if not (backup / name).is_file():
        raise BackupDamaged(path=str(backup), file=str(name), what="is missing")
    (target / name).parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with state_dir.open_private(target / name) as copy:
        actual = hash_file(backup / name, copy.write)
    if actual != expected:
        raise BackupDamaged(path=str(backup), file=str(name), what="does not match its checksum")
