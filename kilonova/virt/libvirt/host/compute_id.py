"""The file `compute_id`, which holds the UUID of a host's compute node and resource provider, as on Nova's hosts."""

from __future__ import annotations

import uuid
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from kilonova.conf.load import ConfigError
from kilonova.core import ids
from kilonova.disk_images import files

_FILE: Final = "compute_id"
_NAMESPACE: Final = "7f0c2f0e-5d0b-4a57-9d55-3b1f6f1c8a42"


def derive(host: str) -> str:
    """Return the UUID of a host that has no such file. Earlier releases always used it."""
    return ids.derived_uuid(_NAMESPACE, host)


def load(host: str, state_path: Path, config_files: Iterable[str]) -> str:
    """Return the UUID from the file in `state_path` or beside a configuration file. Without one, create the former.

    Raises ConfigError if a file is unreadable or invalid, or two differ.
    """
    paths = [state_path / _FILE, *(Path(name).with_name(_FILE) for name in config_files)]
    found = {_read(path): path for path in paths if path.exists()}
    if len(found) > 1:
        raise ConfigError(f"{' and '.join(map(str, found.values()))} have different UUIDs. Delete the wrong file.")
    if not found:
        with files.create_atomically(paths[0]) as partial:
            partial.write_text(derive(host))
    return next(iter(found), derive(host))


def _read(path: Path) -> str:
    try:
        return str(uuid.UUID(path.read_text().strip()))
    except OSError as error:
        raise ConfigError(f"{path} cannot be read: {error.strerror}.") from error
    except ValueError as error:
        raise ConfigError(f"{path} must hold the UUID of the host's compute node, and nothing else.") from error
