"""The volume backend interface, and the simulated backend, which stores no data.

QEMU guests use `file_backend`. Slow work is queued as a job, in the transaction that changes the volume, so a crash
loses no work.
"""

from __future__ import annotations

from typing import Final, Literal, Protocol

from kilonova.embedded.database_access import Row
from kilonova.embedded.volumes.tables import jobs
from kilonova.sql.connection import Connection

JobKind = Literal["download", "clone", "snapshot", "upload", "delete"]

CREATING: Final = "creating"
REIMAGING: Final = "downloading"
UPLOADING: Final = "uploading"


class Backend(Protocol):
    """Interface of a storage backend for volume data. Its methods are quick; slow work is queued as jobs."""

    has_data: bool

    def connection(self, volume: Row) -> Row:
        """Return the `driver_volume_type` and `data` by which a host reaches a volume."""
        ...

    def allocate(self, volume: Row) -> None:
        """Create a volume's zero-filled storage, or extend it to the volume's size.

        Raises InvalidInput or OSError.
        """
        ...

    def queue(self, c: Connection, kind: JobKind, subject: Row, source: str | None, target: str) -> None:
        """Queue a background job that copies or deletes the data of a volume or snapshot.

        subject: the volume or snapshot.
        source, target: file names or image ids.
        """
        ...


class SimulatedBackend:
    """A backend whose volumes have no data and are available as soon as their row is stored."""

    has_data = False

    def connection(self, volume: Row) -> Row:
        return {"driver_volume_type": "simulated", "data": {"volume_id": volume["id"]}}

    def allocate(self, volume: Row) -> None:
        """Do nothing: a simulated volume takes no space."""

    def queue(self, c: Connection, kind: JobKind, subject: Row, source: str | None, target: str) -> None:
        """Do nothing: a simulated volume has no data to copy or delete."""


def get_volume_filename(volume: Row) -> str:
    """Return the name of the file that holds a volume's data.

    After a migration between pools, the volume uses the file of the migration's temporary target volume.
    """
    return f"volume-{volume['name_id'] or volume['id']}"


def get_snapshot_filename(snapshot: str) -> str:
    """Return the name of a snapshot's file."""
    return f"snapshot-{snapshot}"


def has_job(c: Connection, row: Row, *statuses: str) -> bool:
    """Return whether a volume or snapshot is in one of the given statuses and has an unfinished job."""
    return row["status"] in statuses and jobs.any(c, {"subject": row["id"]})
