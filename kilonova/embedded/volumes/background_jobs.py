"""Background threads that run the file backend's jobs, outside requests and transactions.

Jobs on the same file run in the order in which they were queued, so a volume can be deleted while a clone still reads
it. A job's row is deleted in the transaction that sets the final status; after a crash the job runs again.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from kilonova.core import clock
from kilonova.core.concurrency import threads
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.embedded.database_access import Row, Rows, transact
from kilonova.embedded.external_events import Event
from kilonova.embedded.volumes.attachments import sync_volume_status
from kilonova.embedded.volumes.backend import REIMAGING, JobKind
from kilonova.embedded.volumes.server_events import build_events
from kilonova.embedded.volumes.tables import jobs, snapshots, volumes
from kilonova.embedded.volumes.volumes import update_volume
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

if TYPE_CHECKING:
    from kilonova.embedded.volumes.file_backend import FileBackend

LOG = logging.getLogger(__name__)

_THREADS: Final = 3
_SECONDS_TO_STOP: Final = 1.0


def _finish_volume_write(c: Connection, volume: Row, succeeded: bool) -> list[Event]:
    events = build_events(c, volume) if volume["status"] == REIMAGING else []
    if not succeeded:
        update_volume(c, volume["id"], status="error")
        return [event | {"status": "failed"} for event in events]
    if not events:  # otherwise the status is set once the events are delivered
        sync_volume_status(c, volume)
    return events


def _finish_volume_upload(c: Connection, volume: Row, succeeded: bool) -> list[Event]:
    sync_volume_status(c, volume)
    return []


def _finish_snapshot(c: Connection, snapshot: Row, succeeded: bool) -> list[Event]:
    ended = {"status": "available", "progress": None} if succeeded else {"status": "error"}
    snapshots.update(c, snapshot["id"], ended | {"updated_at": clock.utcnow()})
    return []


@dataclass(frozen=True, slots=True)
class _CopyJobType:
    """A type of background job that copies the data of a volume or snapshot.

    subjects: the database table of the volumes or snapshots.
    work: a function that copies the data, given source, target and size.
    ended: a function that sets the final status of the volume or snapshot, and returns the events to send to the
        compute service.
    """

    subjects: Rows
    work: Callable[[str, str, int], None]
    ended: Callable[[Connection, Row, bool], list[Event]]


class JobRunner:
    """The worker threads that run a volume service's jobs; `emit` queues events for compute."""

    def __init__(self, database: Database, backend: FileBackend, emit: Callable[[Sequence[Event]], None]) -> None:
        self._database, self._backend, self._emit = database, backend, emit
        self._copies: Mapping[JobKind, _CopyJobType] = {
            "download": _CopyJobType(volumes, backend.download, _finish_volume_write),
            "clone": _CopyJobType(volumes, backend.copy, _finish_volume_write),
            "snapshot": _CopyJobType(snapshots, backend.copy, _finish_snapshot),
            "upload": _CopyJobType(volumes, backend.upload, _finish_volume_upload),
        }
        self._changed = threading.Condition()
        self._running: set[int] = set()
        self._threads: list[threading.Thread] = []
        with database.read() as c:
            backend.remove_orphans(c)

    def start(self) -> None:
        """Start the worker threads, which also pick up jobs queued before a restart."""
        self._threads = [threads.start(f"volume-jobs-{number}", self._work) for number in range(_THREADS)]

    def stop(self) -> None:
        """Stop the worker threads. An unfinished job runs again after the next start."""
        self._backend.closed = True
        self._wake()
        for thread in self._threads:
            thread.join(_SECONDS_TO_STOP)

    def wrap_app(self, app: Callable[..., Iterable[bytes]]) -> Callable[..., Iterable[bytes]]:
        """Wrap a WSGI application so that every non-GET request wakes the workers to look for new jobs."""

        def wrapper(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
            try:
                return app(environ, start_response)
            finally:
                if environ["REQUEST_METHOD"] != "GET":
                    self._wake()

        return wrapper

    def _wake(self, ended: int | None = None) -> None:
        with self._changed:
            self._running -= {ended}
            self._changed.notify_all()

    def _work(self) -> None:
        while (job := self._claim_next()) is not None:
            try:
                self._run(job)
            finally:
                self._wake(job["id"])

    def _claim_next(self) -> Row | None:
        """Wait for a queued job that shares no file with an earlier job, and claim it for this thread.

        Returns None when the volume service stops.
        """
        with self._changed:
            while not self._backend.closed:
                with self._database.read() as c:
                    waiting = sorted(jobs.find(c), key=lambda job: job["id"])
                needed: set[str] = set()
                for job in waiting:
                    names = {job["source"], job["target"]} - {None}
                    if job["id"] not in self._running and needed.isdisjoint(names):
                        self._running.add(job["id"])
                        return job
                    needed |= names
                self._changed.wait()
        return None

    def _run(self, job: Row) -> None:
        if job["kind"] == "delete":
            self._backend.delete(job["target"])
            transact(self._database, lambda c: jobs.delete(c, {"id": job["id"]}))
            return
        copy = self._copies[job["kind"]]
        succeeded = self._attempt(copy, job)

        def end(c: Connection) -> list[Event]:
            subject = copy.subjects.get(c, job["subject"], lock=True)
            jobs.delete(c, {"id": job["id"]})
            return [] if subject is None else copy.ended(c, subject, succeeded)

        if not self._backend.closed:
            self._emit(transact(self._database, end))

    def _attempt(self, copy: _CopyJobType, job: Row) -> bool:
        with self._database.read() as c:
            subject = copy.subjects.get(c, job["subject"])
        if subject is None:  # it was deleted meanwhile
            return False
        try:
            copy.work(job["source"], job["target"], subject["size"])
        except Exception as error:
            expected = isinstance(error, OSError | KilonovaError)
            LOG.warning("The %s job for %s failed: %s", job["kind"], job["subject"], error, exc_info=not expected)
            return False
        return True
