"""The volume snapshots API. A snapshot whose data must be copied is `creating` until its job finishes."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.embedded.database_access import Row, transact
from kilonova.embedded.list_queries import Conditions, condition
from kilonova.embedded.resource import crud, handlers
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource, get_caller
from kilonova.embedded.volumes import listing, quotas
from kilonova.embedded.volumes.api_conventions import (
    ENTRIES,
    FLAG,
    HIDDEN,
    ONLY_IN_SHOW,
    TEXT,
    Op,
    Request,
    build_common_attributes,
    build_update_handler,
)
from kilonova.embedded.volumes.backend import CREATING, get_snapshot_filename, get_volume_filename, has_job
from kilonova.embedded.volumes.errors import InvalidInput, InvalidStatus, SnapshotNotFound
from kilonova.embedded.volumes.listing import CONVENTIONS, LIST
from kilonova.embedded.volumes.metadata import build_metadata_ops
from kilonova.embedded.volumes.tables import SNAPSHOTS, VOLUMES, snapshots
from kilonova.embedded.volumes.volumes import VOLUME, is_migrating
from kilonova.http.fields import DESCRIPTION, METADATA_KEY, UUID, Converted, Field, Obj, Str, nullable
from kilonova.http.views import View
from kilonova.sql.connection import Connection

STATUSES = (
    "available",
    "error",
    "creating",
    "deleting",
    "error_deleting",
    "deleted",
    "updating",
    "unmanaging",
    "backing-up",
    "restoring",
)
_PROGRESS = re.compile(r"(100|0*[0-9]{1,2})%")
_REPORTABLE_STATUSES = {"creating": ("creating", "available", "error"), "deleting": ("deleting", "error_deleting")}
"""The statuses that compute may report for a snapshot, by the snapshot's current status."""


def _get_progress(row: Row, req: Request) -> str:
    return row["progress"] or "100%"


def _create(req: Request) -> Row:
    caller = get_caller(req)
    body = req.body["snapshot"]
    if req.flag("in_use"):
        if body.get("force") is False:
            raise InvalidInput("From microversion 3.66 on, force cannot be false: leave it out.")
        body = body | {"force": True}
    (row,) = crud.create(caller, SNAPSHOT, [body], {"user_id": caller.user_id or ""})
    return handlers.render_one(req, SNAPSHOT, row | {"status": CREATING, "updated_at": None}, "create")


def _store(c: Connection, caller: Caller, row: Row) -> None:
    volume = fetch(c, caller, VOLUME, row["volume_id"] or "", lock=True)
    allowed = ("available", "in-use") if row.get("force") else ("available",)
    if volume["status"] not in allowed:
        raise InvalidStatus(what="volume", id=volume["id"], wanted=" or ".join(allowed), now=volume["status"])
    if is_migrating(volume):
        raise InvalidInput(f"Invalid volume: volume {volume['id']} is being migrated.")
    row |= {"image_metadata": volume["image_metadata"] or {}, "updated_at": row["created_at"]}
    row |= {"project_id": caller.project_id, "size": volume["size"], "status": "available"}
    quotas.check(c, row["project_id"], volume["type_id"], 0, snapshots=1, gigabytes=row["size"])
    if caller.api.backend.has_data:
        row |= {"status": CREATING, "progress": "0%"}
        caller.api.backend.queue(c, "snapshot", row, get_volume_filename(volume), get_snapshot_filename(row["id"]))
    SNAPSHOT.insert(c, row)


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    if row["status"] not in ("available", "error") and not has_job(c, row, CREATING):
        raise InvalidStatus(what="snapshot", id=row["id"], wanted="available or error", now=row["status"])
    _remove(c, caller, row)


def _remove(c: Connection, caller: Caller, row: Row) -> None:
    snapshots.remove(c, row)
    caller.api.backend.queue(c, "delete", row, None, get_snapshot_filename(row["id"]))


def _reset(req: Request) -> None:
    if req.body["status"] not in STATUSES:
        raise InvalidInput(f"The status of a snapshot is one of {', '.join(STATUSES)}.")
    with req.api.database.write() as c:
        row = fetch(c, get_caller(req), SNAPSHOT, req.path["id"])
        snapshots.update(c, row["id"], {"status": req.body["status"], "updated_at": clock.utcnow()})


def _update_status(req: Request) -> None:
    """Store the status and progress that compute reports for an assisted snapshot.

    Raises SnapshotNotFound, InvalidStatus or InvalidInput.
    """
    if req.body.get("progress") and not _PROGRESS.fullmatch(req.body["progress"]):
        raise InvalidInput("progress must be a percentage, such as 50%.")

    def work(c: Connection) -> None:
        row, status = fetch(c, get_caller(req), SNAPSHOT, req.path["id"], lock=True), req.body["status"]
        if status not in _REPORTABLE_STATUSES.get(row["status"], ()):
            wanted = (
                " or ".join(current for current, reports in _REPORTABLE_STATUSES.items() if status in reports)
                or "another one"
            )
            raise InvalidStatus(what="snapshot", id=row["id"], wanted=wanted, now=row["status"])
        progress = req.body.get("progress") or row["progress"]
        snapshots.update(c, row["id"], {"status": status, "progress": progress, "updated_at": clock.utcnow()})

    transact(req.api.database, work)


def _force_delete(req: Request) -> None:
    with req.api.database.write() as c:
        _remove(c, get_caller(req), fetch(c, get_caller(req), SNAPSHOT, req.path["id"]))


def _filter_by_zone(texts: Sequence[str]) -> Conditions:
    return condition("test", _IN_ZONE, zone=texts[-1])


_IN_ZONE = sa.exists().where(
    VOLUMES.c.id == SNAPSHOTS.c.volume_id, VOLUMES.c.availability_zone == sa.bindparam("zone", type_=sa.String)
)
SNAPSHOT = Resource(
    "snapshot", "snapshots", snapshots, SnapshotNotFound, CONVENTIONS,
    (
        *build_common_attributes(TEXT, DESCRIPTION),
        Attribute("display_description", Converted(DESCRIPTION, str.strip), column="description", set="update",
                  at=HIDDEN),
        Attribute("volume_id", nullable(UUID), REQUIRED, set="create"),
        Attribute("force", FLAG, set="create", at=HIDDEN),
        Attribute("metadata", replace(ENTRIES, null=True), {}, set="create"),
        Attribute("image_metadata", at=HIDDEN),
        Attribute("status"),
        Attribute("size"),
        Attribute("group_snapshot_id", column="", since="3.14"),
        Attribute("user_id", since="3.41"),
        Attribute("consumes_quota", default=True, column="", since="3.65"),
        Attribute("os-extended-snapshot-attributes:progress", get=_get_progress, column="progress", at=ONLY_IN_SHOW),
        Attribute("os-extended-snapshot-attributes:project_id", column="project_id", at=ONLY_IN_SHOW),
    ),
    filters={
        "metadata": listing.build_entries_filter(SNAPSHOTS.c.metadata),
        "consumes_quota": listing.filter_by_quota_use,
        "availability_zone": _filter_by_zone,
    },
    create=_store,
    delete=_delete,
)  # fmt: skip
_ONE, _ADMIN = "/snapshots/{id}", "volume_extension:snapshot_admin_actions"
_LISTED = ("id", "created_at", "updated_at", "name", "description", "volume_id", "status", "size", "metadata")
_BRIEF = View("snapshot", *(SNAPSHOT.named[name].to_output() for name in _LISTED))
_STATUS = Obj(Field("status", Converted(Str(), str.lower), required=True))
_REPORT = Obj(Field("status", Str(), required=True), Field("progress", TEXT))
OPS: tuple[Op, ...] = (
    Op(
        "GET", "/snapshots", handlers.build_list_handler(SNAPSHOT, _BRIEF), policy="volume:get_all_snapshots",
        **LIST,
    ),
    Op("GET", "/snapshots/detail", handlers.build_list_handler(SNAPSHOT), policy="volume:get_all_snapshots", **LIST),
    Op("POST", "/snapshots", _create, policy="volume:create_snapshot", body=SNAPSHOT.body("create"), ok=202,
       flags={"in_use": "3.66"}),
    Op("GET", _ONE, handlers.build_show_handler(SNAPSHOT)),
    Op(
        "PUT", _ONE, build_update_handler(SNAPSHOT), policy="volume:update_snapshot",
        body=SNAPSHOT.body("update", min=1),
    ),
    Op("DELETE", _ONE, handlers.build_delete_handler(SNAPSHOT), policy="volume:delete_snapshot", ok=202),
    Op("POST", f"{_ONE}/action", _reset, policy=f"{_ADMIN}:reset_status", action="os-reset_status", ok=202,
       body=_STATUS),
    Op("POST", f"{_ONE}/action", _update_status, policy="snapshot_extension:snapshot_actions:update_snapshot_status",
       action="os-update_snapshot_status", ok=202, body=_REPORT),
    Op("POST", f"{_ONE}/action", _force_delete, policy=f"{_ADMIN}:force_delete", action="os-force_delete", ok=202),
    *build_metadata_ops(SNAPSHOT, replace(ENTRIES, key=METADATA_KEY)),
)  # fmt: skip
