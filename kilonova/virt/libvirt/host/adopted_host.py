"""The record of a host that an agent has adopted from Nova, and the lock that keeps nova-compute from starting there.

With its outdated databases, nova-compute would stop, start or unplug guests, and delete images that their disks need.
It is locked out while the agent runs, and permanently from the first change of a guest or the end of the takeover.
"""

from __future__ import annotations

import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from kilonova.conf.load import ConfigError
from kilonova.disk_images import files
from kilonova.virt.libvirt.host import compute_id
from kilonova.virt.libvirt.host.set_aside import SetAsideGuest

_FILE: Final = "adopted_from_nova.json"


class _Record(msgspec.Struct, frozen=True):
    node: str
    uuid: str
    permanent: bool = False
    set_aside: dict[str, SetAsideGuest] = {}


class AdoptedHost:
    """The file `adopted_from_nova.json` in `state_path`. Methods raise OSError."""

    def __init__(self, state_path: Path, record: _Record) -> None:
        self._state_path, self._record, self._lock = state_path, record, threading.Lock()

    @classmethod
    def find(cls, state_path: Path) -> AdoptedHost | None:
        """Return the record of a host, if it was adopted. Raises ConfigError if the file is damaged."""
        try:
            return cls(state_path, msgspec.json.decode((state_path / _FILE).read_bytes(), type=_Record))
        except FileNotFoundError:
            return None
        except (OSError, msgspec.DecodeError) as error:
            raise ConfigError(f"{state_path / _FILE} cannot be read: {error}") from error

    @classmethod
    def create(cls, state_path: Path, node: str, uuid: str, *, permanent: bool = False) -> AdoptedHost:
        """Record a host with the name and the UUID of its compute node, and lock nova-compute out."""
        host = cls(state_path, _Record(node, uuid, permanent))
        host.lock()
        host._store(host._record)
        return host

    @property
    def node(self) -> str:
        """The name of the compute node, which Nova took from libvirt."""
        return self._record.node

    @property
    def is_permanent(self) -> bool:
        """Whether starting nova-compute is no longer enough to go back."""
        return self._record.permanent

    @property
    def set_aside(self) -> Mapping[str, SetAsideGuest]:
        """The guests that could not be adopted, by UUID."""
        return self._record.set_aside

    def replace_set_aside(self, guests: Mapping[str, SetAsideGuest]) -> None:
        """Record the guests that could not be adopted."""
        with self._lock:
            self._store(msgspec.structs.replace(self._record, set_aside=dict(guests)))

    def lock(self) -> None:
        """Lock nova-compute out, also after an installer has rewritten `compute_id`."""
        compute_id.write(self._state_path, self._record.uuid, locked=True)

    def make_permanent(self) -> None:
        """Keep nova-compute locked out also after the agent has stopped. Call this before a guest is changed."""
        with self._lock:
            if not self._record.permanent:
                self.lock()
                self._store(msgspec.structs.replace(self._record, permanent=True))

    def unlock_if_unchanged(self) -> None:
        """Let nova-compute start again, unless the adoption is permanent."""
        with self._lock:
            if not self._record.permanent:
                compute_id.write(self._state_path, self._record.uuid)

    def delete(self) -> None:
        """Forget the adoption, and let nova-compute start."""
        compute_id.write(self._state_path, self._record.uuid)
        (self._state_path / _FILE).unlink()

    def _store(self, record: _Record) -> None:
        with files.create_atomically(self._state_path / _FILE) as partial:
            partial.write_bytes(msgspec.json.encode(record))
        self._record = record
