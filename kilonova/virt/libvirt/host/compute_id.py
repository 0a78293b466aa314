"""The UUID of a host's compute node, in Nova's file `compute_id`.

nova-compute refuses to start unless each such file has a UUID and nothing else. So a prefix locks it out.
kolla rewrites the file at each start of a container. There, `state_path` is the home directory of nova-compute, which
therefore reads a `nova-compute.conf` in it. One that cannot be parsed locks it out too.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from kilonova.conf.load import ConfigError
from kilonova.core import ids
from kilonova.disk_images import files

_FILE: Final = "compute_id"
_OPTIONS_FILE: Final = "nova-compute.conf"
_NAMESPACE: Final = "7f0c2f0e-5d0b-4a57-9d55-3b1f6f1c8a42"
_LOCK: Final = "Kilonova manages this host, and nova-compute must not start before `kilonova export host`.\n"


def derive(host: str) -> str:
    """Return the UUID of a host that has no such file. Earlier releases always used it."""
    return ids.derived_uuid(_NAMESPACE, host)


def find(state_path: Path, config_files: Iterable[str]) -> str | None:
    """Return the UUID from the file in `state_path` or beside a configuration file, if there is one.

    Raises ConfigError if a file is unreadable or invalid, or two differ.
    """
    paths = [state_path / _FILE, *(Path(name).with_name(_FILE) for name in config_files)]
    found = {_read(path): path for path in paths if path.exists()}
    if len(found) > 1:
        raise ConfigError(f"{' and '.join(map(str, found.values()))} have different UUIDs. Delete the wrong file.")
    return next(iter(found), None)


def load(host: str, state_path: Path, config_files: Iterable[str]) -> str:
    """Return the result of `find`, and raise its errors. Without a file, create one in `state_path`."""
    if (found := find(state_path, config_files)) is None:
        write(state_path, found := derive(host))
    return found


def write(state_path: Path, node: str, *, locked: bool = False) -> None:
    """Write the file in `state_path`. locked: so that nova-compute does not start."""
    _write(state_path / _FILE, _LOCK + node if locked else node)
    if locked and not (state_path / _OPTIONS_FILE).exists():
        _write(state_path / _OPTIONS_FILE, _LOCK)
    elif not locked and is_lock(state_path / _OPTIONS_FILE):
        (state_path / _OPTIONS_FILE).unlink()


def is_lock(path: Path) -> bool:
    """Return whether a configuration file is the one that `write` makes."""
    with suppress(OSError):
        return path.name == _OPTIONS_FILE and path.read_bytes() == _LOCK.encode()
    return False


def _write(path: Path, text: str) -> None:
    with files.create_atomically(path) as partial:
        partial.write_text(text)
        partial.chmod(0o644)  # nova-compute may run as another user


def _read(path: Path) -> str:
    try:
        return str(uuid.UUID(path.read_text().removeprefix(_LOCK).strip()))
    except OSError as error:
        raise ConfigError(f"{path} cannot be read: {error.strerror}.") from error
    except ValueError as error:
        raise ConfigError(f"{path} must hold the UUID of the host's compute node, and nothing else.") from error
