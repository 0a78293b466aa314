"""The volume snapshots API. A snapshot whose data must be copied is `creating` until its job finishes."""

from __future__ import annotations

from dataclasses import replace

from kilonova.core import clock
from kilonova.embedded.list_queries import columns_are
from kilonova.embedded.resource import changes, handlers
from kilonova.embedded.resource.changes import fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource, caller_of
from kilonova.embedded.store import Row, transact
from kilonova.embedded.volumes import quotas
from kilonova.embedded.volumes.backend import CREATING, has_job, snapshot_file, volume_file
from kilonova.embedded.volumes.conventions import (
    COMMON,
    CONVENTIONS,
    ENTRIES,
    HIDDEN,
    LIST,
    NAME,
    SHOWN_LATER,
    Op,
    Request,
)
from kilonova.embedded.volumes.errors import InvalidStatus, SnapshotNotFound
from kilonova.embedded.volumes.metadata import metadata_ops
from kilonova.embedded.volumes.tables import snapshots
from kilonova.embedded.volumes.volumes import VOLUME
from kilonova.http.fields import Bool, Enum, Field, Obj
from kilonova.sql.connection import Connection

STATUSES = ("available", "error", "creating", "deleting", "error_deleting")


_REPORTS = {"creating": ("creating", "available", "error"), "deleting": ("deleting", "error_deleting")}
"""The statuses that compute may report for a snapshot, by the snapshot's current status."""


def _progress(row: Row, req: Request) -> str:
    return row["progress"] or "100%"


def _create(req: Request) -> Row:
    caller = caller_of(req)
    body = req.body["snapshot"] | ({"force": True} if req.flag("in_use") else {})
    (row,) = changes.create(caller, SNAPSHOT, [body], {"user_id": caller.user_id or ""})
    return handlers.shown(req, SNAPSHOT, row | {"status": "creating"}, "create")


def _store(c: Connection, caller: Caller, row: Row) -> None:
    volume = fetch(c, caller, VOLUME, row["volume_id"], lock=True)
    allowed = ("available", "in-use") if row.get("force") else ("available",)
    if volume["status"] not in allowed:
        raise InvalidStatus(what="volume", id=volume["id"], wanted=" or ".join(allowed), now=volume["status"])
    row |= {"project_id": volume["project_id"], "size": volume["size"], "status": "available"}
    quotas.check(c, row["project_id"], 0, snapshots=1, gigabytes=row["size"])
    if caller.api.backend.has_data:
        row |= {"status": CREATING, "progress": "0%"}
        caller.api.backend.queue(c, "snapshot", row, volume_file(volume), snapshot_file(row["id"]))
    SNAPSHOT.insert(c, row)


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    if row["status"] not in ("available", "error") and not has_job(c, row, CREATING):
        raise InvalidStatus(what="snapshot", id=row["id"], wanted="available or error", now=row["status"])
    _remove(c, caller, row)


def _remove(c: Connection, caller: Caller, row: Row) -> None:
    snapshots.remove(c, row)
    caller.api.backend.queue(c, "delete", row, None, snapshot_file(row["id"]))


def _reset(req: Request) -> None:
    with req.api.database.write() as c:
        row = fetch(c, caller_of(req), SNAPSHOT, req.path["id"])
        snapshots.update(c, row["id"], {"status": req.body["status"], "updated_at": clock.utcnow()})


def _report(req: Request) -> None:
    """Store the status and progress that compute reports for an assisted snapshot.

    Raises SnapshotNotFound or InvalidStatus.
    """

    def work(c: Connection) -> None:
        row, status = fetch(c, caller_of(req), SNAPSHOT, req.path["id"], lock=True), req.body["status"]
        if status not in _REPORTS.get(row["status"], ()):
            wanted = " or ".join(current for current, reports in _REPORTS.items() if status in reports) or "another one"
            raise InvalidStatus(what="snapshot", id=row["id"], wanted=wanted, now=row["status"])
        progress = req.body.get("progress", row["progress"])
        snapshots.update(c, row["id"], {"status": status, "progress": progress, "updated_at": clock.utcnow()})

    transact(req.api.database, work)


def _force_delete(req: Request) -> None:
    with req.api.database.write() as c:
        _remove(c, caller_of(req), fetch(c, caller_of(req), SNAPSHOT, req.path["id"]))


SNAPSHOT = Resource(
    "snapshot", "snapshots", snapshots, SnapshotNotFound, CONVENTIONS,
    (
        *COMMON,
        Attribute("volume_id", NAME, REQUIRED, set="create"),
        Attribute("force", Bool(null=True), set="create", at=HIDDEN),
        Attribute("metadata", replace(ENTRIES, null=True), {}),
        Attribute("status"),
        Attribute("size"),
        Attribute("group_snapshot_id", column="", since="3.14"),
        Attribute("user_id", since="3.41"),
        Attribute("consumes_quota", default=True, column="", since="3.65"),
        Attribute("os-extended-snapshot-attributes:progress", get=_progress, column="progress", at=SHOWN_LATER),
        Attribute("os-extended-snapshot-attributes:project_id", column="project_id", at=SHOWN_LATER),
    ),
    filters={"display_name": lambda names: columns_are({"name": names}, "display")},
    create=_store,
    delete=_delete,
)  # fmt: skip
_ONE, _ADMIN = "/snapshots/{id}", "volume_extension:snapshot_admin_actions"
_STATUS = Obj(Field("status", Enum(*STATUSES), required=True))
_REPORT = Obj(Field("status", NAME, required=True), Field("progress", NAME))
OPS: tuple[Op, ...] = (
    Op("GET", "/snapshots", handlers.listing(SNAPSHOT, shape="create"), policy="volume:get_all_snapshots", **LIST),
    Op("GET", "/snapshots/detail", handlers.listing(SNAPSHOT), policy="volume:get_all_snapshots", **LIST),
    Op("POST", "/snapshots", _create, policy="volume:create_snapshot", body=SNAPSHOT.body("create"), ok=202,
       flags={"in_use": "3.66"}),
    Op("GET", _ONE, handlers.showing(SNAPSHOT)),
    Op("PUT", _ONE, handlers.updating(SNAPSHOT), policy="volume:update_snapshot", body=SNAPSHOT.body("update")),
    Op("DELETE", _ONE, handlers.deleting(SNAPSHOT), policy="volume:delete_snapshot", ok=202),
    Op("POST", f"{_ONE}/action", _reset, policy=f"{_ADMIN}:reset_status", action="os-reset_status", ok=202,
       body=_STATUS),
    Op("POST", f"{_ONE}/action", _report, policy="snapshot_extension:snapshot_actions:update_snapshot_status",
       action="os-update_snapshot_status", ok=202, body=_REPORT),
    Op("POST", f"{_ONE}/action", _force_delete, policy=f"{_ADMIN}:force_delete", action="os-force_delete", ok=202),
    *metadata_ops(SNAPSHOT),
)  # fmt: skip
