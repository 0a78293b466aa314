"""The state directory of an all-in-one cloud: its path, its lock, and the files that later starts need.

The directory contains:

    lock          held (flock) as long as a process uses the directory
    state.json    format of the directory, version of the program, options of the first start, and the cloud file
    secrets.json  generated passwords, readable by the owner only
    process.json  pid, URL and options of the running process
    twin.*        the copy of Nova's cloud, if this cloud is its twin (see `conf.all_in_one`)
    clouds.yaml   openrc      configuration for clients, readable by the owner only
    client        a virtual environment with the openstack command, which users create; `--fresh` does not delete it
    all other files belong to `wiring`

Files are written only while the lock is held, and never to a directory that another program created.
"""

from __future__ import annotations

import argparse
import fcntl
import json
import os
import shlex
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, BinaryIO, NoReturn

from kilonova import __version__
from kilonova.conf.all_in_one import NAMESPACE_DIR, Secrets
from kilonova.core import clock, errors, lazy_imports
from kilonova.core.data_classes import dataclass

with lazy_imports.postpone():
    from kilonova.core import ids

FORMAT = 1
"""Increase this when older programs cannot use the directory any more."""

VARIABLE = "KILONOVA_STATE_DIR"
"""The default of --state-dir. `kilonova env` sets it."""

CLIENT = "client"
_NOT_CLEARED = frozenset(("lock", CLIENT))
_INTEGER_KEYS = frozenset(("format", "hosts", "pid"))  # integers in the JSON files below; all other values are text


class StateDirUnusable(errors.Unavailable):
    code, message = "state_dir_unusable", "The state directory {path} cannot be used: {reason}."


class StateDirDamaged(errors.Conflict):
    code = "state_dir_damaged"
    message = "The file {path} is damaged ({reason}): restore it from a backup, or erase the cloud with --fresh."


class StateDirInUse(errors.Conflict):
    code = "state_dir_in_use"
    message = (
        "The state directory {path} is in use{by}: stop that cloud with `{down}`,"
        " or choose another directory with --state-dir."
    )


class StateDirNewer(errors.Conflict):
    code = "state_dir_newer"
    message = (
        "The state directory {path} was written by Kilonova {program}, which is newer than this one ({ours}):"
        " use that version, or choose another directory with --state-dir."
    )


class StateDirForeign(errors.Conflict):
    code = "state_dir_foreign"
    message = "{path} has files in it but no Kilonova state: choose an empty directory with --state-dir."


class StateDirNotEmpty(errors.Conflict):
    code = "state_dir_not_empty"
    message = "{path} is not empty: choose a new directory with --state-dir, or move that one away."


class NotRunning(errors.Conflict):
    code, message = "not_running", "No cloud is running in {path}. Start it with `kilonova up{option}`."


@dataclass(frozen=True)
class StateDir:
    """A state directory, locked by this process."""

    path: Path
    lock: int

    def read(self, name: str) -> dict[str, Any] | None:
        """Read a JSON file of the directory; None if it does not exist."""
        return _read_json(self.path, name)

    def write(self, name: str, document: dict[str, Any]) -> None:
        """Write a JSON file atomically, readable by its owner only."""
        write_private(self.path / name, json.dumps(document, indent=2) + "\n")

    def remove(self, name: str) -> None:
        """Delete a file of the directory if it exists."""
        (self.path / name).unlink(missing_ok=True)

    def clear(self) -> None:
        """Destroy the cloud's QEMU guests and delete all its files."""
        if (self.path / NAMESPACE_DIR).exists():
            from kilonova.rootless.client import RootlessNamespace

            RootlessNamespace(self.path / NAMESPACE_DIR).destroy()
        _delete_contents(self.path)

    def __enter__(self) -> StateDir:
        return self

    def __exit__(self, *_: object) -> None:
        """Release the lock on the state directory."""
        os.close(self.lock)


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the option --state-dir."""
    text = f"directory with the cloud's data (default: ${VARIABLE}, or ~/.local/share/kilonova)"
    parser.add_argument("--state-dir", type=Path, metavar="DIR", help=text)


def get_path(arguments: argparse.Namespace) -> Path:
    """Return the absolute path of the state directory: --state-dir if given, otherwise the default."""
    path: Path = arguments.state_dir or get_default_path()
    return path.absolute()


def require_running(path: Path) -> dict[str, Any]:
    """Return the running cloud's process.json (pid, URL). Raises NotRunning if no cloud is running."""
    process = read_process_info(path)
    if not process:
        raise NotRunning(path=str(path), option=format_option(path))
    return process


def require_not_running(path: Path, differences: Sequence[str] = ()) -> None:
    """Raise StateDirInUse if a cloud runs in a state directory. Any other problem is left to `acquire`.

    differences: the requested options that the cloud does not have, for the message.
    """
    with suppress(StateDirUnusable, StateDirDamaged):
        if process := read_process_info(path):
            _raise_in_use(path, process, differences)


def read_admin_password(path: Path) -> str | None:
    """Return the stored password of admin, read without the lock."""
    return (_read_json(path, "secrets.json") or {}).get("admin_password")


def read_stored_state(path: Path) -> dict[str, Any]:
    """Return the contents of state.json, read without the lock; empty if the directory has no cloud."""
    return (_read_json(path, "state.json") if os.path.isdir(path) else None) or {}


def format_down_command(path: Path) -> str:
    """Return the `kilonova down` command line that stops the cloud in this state directory."""
    return f"kilonova down{format_option(path)}"


def format_option(path: Path) -> str:
    """Return ` --state-dir PATH` to append to a suggested command, or "" if the path is the default.

    The path counts as the default only if `kilonova` would choose it both in this terminal and in a new terminal.
    """
    with suppress(StateDirUnusable):  # there is no default one
        if path == get_default_path() == _get_xdg_path():
            return ""
    return f" --state-dir {shlex.quote(str(path))}"


def get_default_path() -> Path:
    """Return the state directory that commands use without --state-dir."""
    return Path(os.environ.get(VARIABLE) or _get_xdg_path())


def _get_xdg_path() -> Path:
    """Return the `kilonova` directory in the user's XDG data directory."""
    data = os.environ.get("XDG_DATA_HOME", "")
    try:
        return (Path(data) if os.path.isabs(data) else Path.home() / ".local" / "share") / "kilonova"
    except RuntimeError as error:  # no home directory to be found
        reason = "there is no home directory, so name one with --state-dir"
        raise StateDirUnusable(path="of this user", reason=reason) from error


def acquire(path: Path, *, fresh: bool = False) -> StateDir:
    """Lock a state directory for this process, creating it if needed.

    fresh: delete its contents first. Raises StateDirInUse, StateDirNewer, StateDirForeign or StateDirUnusable, leaving
    the directory unchanged.
    """

    def prepare(directory: StateDir) -> None:
        if fresh:
            directory.clear()
        _check_format(path)
        directory.remove("process.json")  # left by a process that was killed
        stored = directory.read("state.json") or {}
        if stored.get("program") != __version__:
            directory.write("state.json", stored | {"format": FORMAT, "program": __version__})

    return _acquire(path, _reject_foreign, prepare)


def acquire_empty(path: Path) -> StateDir:
    """Lock a directory that contains no cloud, creating it if needed.

    Raises StateDirInUse, StateDirNotEmpty or StateDirUnusable, leaving the directory unchanged.
    """
    return _acquire(path, lambda _path: None, lambda directory: _reject_non_empty(directory.path))


def _acquire(path: Path, before: Callable[[Path], None], prepare: Callable[[StateDir], None]) -> StateDir:
    """Create and lock a state directory.

    before: checks the path before anything is created.
    prepare: called with the lock held.
    """
    try:
        before(path)
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        lock = os.open(path / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise StateDirUnusable(path=str(path), reason=_format_os_error(error)) from error
    try:
        _lock(path, lock)
        directory = StateDir(path, lock)
        prepare(directory)
    except OSError as error:
        os.close(lock)
        raise StateDirUnusable(path=str(path), reason=_format_os_error(error)) from error
    except BaseException:
        os.close(lock)
        raise
    return directory


def read_process_info(path: Path) -> dict[str, Any] | None:
    """Return the pid and URL (process.json) of the process that holds a state directory's lock.

    Returns None if no process holds the lock, and an empty result while the process is starting.
    """
    try:
        lock = os.open(path / "lock", os.O_RDWR | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise StateDirUnusable(path=str(path), reason=_format_os_error(error)) from error
    try:
        fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return _read_json(path, "process.json") or {}
    finally:
        os.close(lock)
    return None


def build_secrets(directory: StateDir, *, admin_password: str | None, cloud_exists: bool = False) -> Secrets:
    """Return the cloud's passwords: the stored ones, with missing ones generated. Writes nothing.

    admin_password: replaces the stored password of admin.
    cloud_exists: the cloud already uses its passwords, so a missing secrets.json raises StateDirDamaged.
    """
    stored = directory.read("secrets.json")
    if stored is None and cloud_exists:
        raise StateDirDamaged(path=str(directory.path / "secrets.json"), reason="it is missing")
    stored = stored or {}
    names = ("admin_password", "demo_password", "alt_demo_password", "service_password", "metadata_secret")
    values = {name: stored.get(name) or ids.new_password(20) for name in names}
    values["password_key"] = stored.get("password_key") or ids.new_key()
    if admin_password is not None:
        values["admin_password"] = admin_password
    return Secrets(**values)


def write_private(path: Path, text: str) -> None:
    """Write a file atomically, readable by its owner only."""
    with open_private(path) as file:
        file.write(text.encode())


@contextmanager
def open_private(path: Path) -> Iterator[BinaryIO]:
    """Yield a new owner-only file, which is synced and atomically renamed to `path` on success."""
    draft = path.with_name(f".{path.name}.new")
    draft.unlink(missing_ok=True)
    with os.fdopen(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        yield file
        file.flush()
        os.fsync(file.fileno())
    draft.replace(path)


def _lock(path: Path, lock: int) -> None:
    for _ in range(3):  # `kilonova status` may hold the lock for a moment
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        except BlockingIOError:
            clock.sleep(0.1)
    _raise_in_use(path, _read_json(path, "process.json") or {})


def _raise_in_use(path: Path, process: dict[str, Any], differences: Sequence[str] = ()) -> NoReturn:
    by = f" by process {process['pid']} at {process['url']}" if process.keys() >= {"pid", "url"} else ""
    by += f", which differs in {', '.join(differences)}" if differences else ""
    raise StateDirInUse(path=str(path), by=by, down=format_down_command(path))


def _reject_foreign(path: Path) -> None:
    if path.is_dir() and not (path / "state.json").exists() and {entry.name for entry in path.iterdir()} - {"lock"}:
        raise StateDirForeign(path=str(path))


def _reject_non_empty(path: Path) -> None:
    if {entry.name for entry in path.iterdir()} - _NOT_CLEARED:
        raise StateDirNotEmpty(path=str(path))


def _check_format(path: Path) -> None:
    stored = _read_json(path, "state.json")
    if stored is not None and int(stored.get("format", 0)) > FORMAT:
        raise StateDirNewer(path=str(path), program=stored.get("program", "?"), ours=__version__)


def _delete_contents(path: Path) -> None:
    """Delete the cloud's files.

    state.json is deleted last, so that a half-emptied directory is still recognised as Kilonova's.
    """
    for entry in sorted(path.iterdir(), key=lambda entry: entry.name == "state.json"):
        if entry.name in _NOT_CLEARED:
            continue
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()


def _read_json(path: Path, name: str) -> dict[str, Any] | None:
    try:
        document = json.loads((path / name).read_text(encoding="utf-8"))
    except FileNotFoundError:
        return None
    except OSError as error:
        raise StateDirUnusable(path=str(path), reason=_format_os_error(error)) from error
    except (ValueError, RecursionError) as error:
        raise StateDirDamaged(path=str(path / name), reason=error) from error
    if not isinstance(document, dict):
        raise StateDirDamaged(path=str(path / name), reason="it is not an object")
    for key, value in document.items():
        if not isinstance(value, int if key in _INTEGER_KEYS else str) or value == "":
            raise StateDirDamaged(path=str(path / name), reason=f"{key} is {json.dumps(value)}")
    return document


def _format_os_error(error: OSError) -> str:
    text = (error.strerror or str(error)).lower()
    return f"{text} ({error.filename})" if error.filename else text
