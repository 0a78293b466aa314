"""Where the data of volumes are: nowhere for simulated guests, or in files (`file_backend`) for real ones.

Whatever takes long is a job. A request stores it in the transaction that changes the volume, so a crash loses none.
"""

from __future__ import annotations

from typing import Final, Literal, Protocol

from kilonova.embedded.store import Row
from kilonova.embedded.volumes.tables import jobs
from kilonova.sql.connection import Connection

JobKind = Literal["download", "clone", "snapshot", "upload", "delete"]

CREATING: Final = "creating"
REIMAGING: Final = "downloading"
UPLOADING: Final = "uploading"


class Backend(Protocol):
    """All methods return at once."""

    has_data: bool

    def connection(self, volume: Row) -> Row:
        """Return the `driver_volume_type` and `data` by which a host reaches a volume."""
        ...

    def allocate(self, volume: Row) -> None:
        """Create the data of a volume as zeros, or extend them to its size. Raises InvalidInput and OSError."""
        ...

    def queue(self, c: Connection, kind: JobKind, subject: Row, source: str | None, target: str) -> None:
        """Store a job for a volume or a snapshot. source, target: names of files, or the id of an image."""
        ...


class SimulatedBackend:
    """Volumes without data. Each is ready as soon as its row is stored."""

    has_data = False

    def connection(self, volume: Row) -> Row:
        return {"driver_volume_type": "simulated", "data": {"volume_id": volume["id"]}}

    def allocate(self, volume: Row) -> None:
        """It takes no space."""

    def queue(self, c: Connection, kind: JobKind, subject: Row, source: str | None, target: str) -> None:
        """There is nothing to copy or to delete."""


def volume_file(volume: Row) -> str:
    """Return the name of a volume's file. After a migration it is the file of the migration's target."""
    return f"volume-{volume['name_id'] or volume['id']}"


def snapshot_file(snapshot: str) -> str:
    """Return the name of a snapshot's file."""
    return f"snapshot-{snapshot}"


def has_job(c: Connection, row: Row, *statuses: str) -> bool:
    """Return whether a volume or snapshot has one of these statuses because its job has not ended."""
    return row["status"] in statuses and jobs.any(c, {"subject": row["id"]})
