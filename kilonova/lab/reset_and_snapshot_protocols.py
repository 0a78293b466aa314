"""Interfaces through which the lab API resets, snapshots, creates and deletes whole clouds.

`kilonova.wiring` implements them, because it assembles the clouds.
"""

from __future__ import annotations

from datetime import datetime
from typing import TYPE_CHECKING, Protocol

from kilonova.conf.all_in_one import AllInOneSettings
from kilonova.core.data_classes import dataclass
from kilonova.lab.snapshot_files import CloudSnapshot

if TYPE_CHECKING:
    from kilonova.conf.cloud_file import CloudFile


class CloudState(Protocol):
    """Reset and snapshot operations on one cloud. `reset` and `restore` block until the cloud runs again."""

    def reset(self) -> None: ...

    def list_snapshots(self) -> list[CloudSnapshot]: ...

    def save(self, name: str, *, replace: bool) -> CloudSnapshot: ...

    def restore(self, name: str) -> None: ...

    def delete_snapshot(self, name: str) -> None: ...


@dataclass(frozen=True, slots=True)
class LabCloud:
    """A temporary cloud, for example for one test, that runs in the same process as the main cloud."""

    id: str
    created_at: datetime
    settings: AllInOneSettings


class CloudManager(Protocol):
    """Operations that create, list and delete the lab clouds of the process."""

    def create(self, hosts: int, seed: int | None, file: CloudFile | None = None) -> LabCloud: ...

    def list_all(self) -> list[LabCloud]: ...

    def get(self, cloud_id: str) -> LabCloud: ...

    def delete(self, cloud_id: str) -> None: ...


@dataclass(frozen=True, slots=True)
class CloudControls:
    """The operations on whole clouds (reset, snapshot, create, delete) that one cloud's lab API may use.

    clouds: the manager that creates and deletes temporary clouds. None if this cloud is itself temporary, because its
    administrator must not reach the other clouds.
    """

    state: CloudState
    clouds: CloudManager | None
