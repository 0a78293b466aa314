"""The volume resource: its attributes, and the list, show, update and delete APIs. Creation is in `create`."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.embedded.database_access import Row
from kilonova.embedded.list_queries import match_columns
from kilonova.embedded.resource import handlers, lists
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import Attribute, Caller, Resource, get_caller
from kilonova.embedded.volumes.api_conventions import (
    COMMON,
    CONVENTIONS,
    ENTRIES,
    HIDDEN,
    LIST,
    NOT_IN_CREATE,
    TEXT,
    Op,
    Request,
    build_links_getter,
    lists_all_projects,
)
from kilonova.embedded.volumes.backend import CREATING, UPLOADING, get_snapshot_filename, get_volume_filename
from kilonova.embedded.volumes.errors import InvalidInput, InvalidStatus, VolumeNotFound
from kilonova.embedded.volumes.metadata import build_metadata_ops
from kilonova.embedded.volumes.policy import ADMINS
from kilonova.embedded.volumes.tables import attachments, snapshots, types, volumes
from kilonova.http.fields import Bool, Int, Query
from kilonova.http.views import ABSENT, Out, View, item
from kilonova.sql.connection import Connection

HOST = "kilonova@simulated#simulated"
POOLS = (HOST, "kilonova@simulated#second")
"""The backend's pools, in Cinder's `host@backend#pool` form. New volumes are placed in the first."""
ZONE = "nova"
DELETABLE = ("available", "error", "error_restoring", "error_extending", "error_managing")


def list_zones(req: Request) -> list[str]:
    """Return the availability zones of volumes: the default zone, and those of compute. This calls compute."""
    return sorted({ZONE, *req.api.list_zones()})


# -- status ------------------------------------------------------------------------------------------------------

_TRANSITIONAL_STATUSES = ("reserved", "attaching", "detaching", "extending", "downloading", CREATING, UPLOADING)
"""Transitional volume statuses, which wait for compute or a job. All other changes complete at once."""


def update_volume(c: Connection, key: str, **values: Any) -> None:
    """Update a volume's columns, and wake any waiting requests if its new status is not transitional."""
    volumes.update(c, key, values | {"updated_at": clock.utcnow()})
    if "status" in values and values["status"] not in _TRANSITIONAL_STATUSES:
        c.announce(key)


def _get_id_if_busy(req: Request) -> str | None:
    with req.api.database.read() as c:
        row = fetch(c, get_caller(req), VOLUME, req.path["id"])
    return row["id"] if row["status"] in _TRANSITIONAL_STATUSES else None


# -- delete ------------------------------------------------------------------------------------------------------


def _delete(req: Request) -> None:
    forced, cascade = (
        lists.get_query_value(req, name).lower() in ("true", "1", "yes") for name in ("force", "cascade")
    )
    if forced:
        req.authorize("volume:force_delete")
    delete_volume(get_caller(req), req.path["id"], forced=forced, cascade=cascade)


def delete_volume(caller: Caller, key: str, *, forced: bool = False, cascade: bool = False) -> None:
    """Delete a volume; with `cascade` also its snapshots, and with `forced` regardless of its state.

    Raises VolumeNotFound, InvalidStatus, or InvalidInput if it is attached or has snapshots.
    """
    with caller.api.database.write() as c:
        row = fetch(c, caller, VOLUME, key, lock=True)
        if row["status"] not in DELETABLE and not forced:
            raise InvalidStatus(what="volume", id=key, wanted=" or ".join(DELETABLE), now=row["status"])
        if attachments.find(c, {"volume_id": key}) and not forced:
            raise InvalidInput(f"Invalid volume: volume {key} is still attached, so it cannot be deleted.")
        volume_snapshots = snapshots.find(c, {"volume_id": key})
        if volume_snapshots and not (cascade or forced):
            raise InvalidInput(f"Invalid volume: volume {key} still has snapshots, so it cannot be deleted.")
        for snapshot in volume_snapshots:
            snapshots.remove(c, snapshot)
            caller.api.backend.queue(c, "delete", snapshot, None, get_snapshot_filename(snapshot["id"]))
        attachments.delete(c, {"volume_id": key})
        volumes.remove(c, row)
        caller.api.backend.queue(c, "delete", row, None, get_volume_filename(row))
        c.announce(key)


# -- summary -----------------------------------------------------------------------------------------------------

_SIZES = sa.select(volumes.table.c.size, volumes.table.c.metadata)
_OWN_SIZES = _SIZES.where(volumes.table.c.project_id == sa.bindparam("project", type_=sa.String))


def _summarize(req: Request) -> Row:
    """Return the number, total size and distinct metadata of the project's volumes, or of all with `all_tenants`."""
    caller = get_caller(req)
    with req.api.database.read() as c:
        rows = c.execute(
            _SIZES if lists_all_projects(req, caller) else _OWN_SIZES, {"project": caller.project_id}
        ).all()
    summary: Row = {"total_count": len(rows), "total_size": sum(size for size, _ in rows)}
    if req.flag("metadata"):
        summary["metadata"] = {}
        for key, value in sorted({entry for _, metadata in rows for entry in metadata.items()}):
            summary["metadata"].setdefault(key, []).append(value)
    return {"volume-summary": summary}


# -- view --------------------------------------------------------------------------------------------------------


def _derive(c: Connection, rows: list[Row]) -> None:
    """Add the volume type's name and the active attachments to volume rows."""
    names = {row["id"]: row["name"] for row in types.find(c)}
    by_volume: dict[str, list[Row]] = {row["id"]: [] for row in rows}
    for attachment in attachments.find(c, {"volume_id": list(by_volume), "status": "attached"}):
        by_volume[attachment["volume_id"]].append(attachment)
    for row in rows:
        row |= {"volume_type": names[row["type_id"]], "attachments": by_volume[row["id"]]}


def _render_attachments(row: Row, req: Request) -> list[Row]:
    sees_hosts = bool(row["attachments"]) and not get_caller(req).roles.isdisjoint(("admin", "service"))
    return [
        {
            "server_id": attachment["instance_uuid"],
            "attachment_id": attachment["id"],
            "attached_at": clock.iso_micro(attachment["attached_at"]),
            "host_name": attachment["attached_host"] if sees_hosts else None,
            "volume_id": attachment["volume_id"],
            "device": attachment["mountpoint"],
            "id": attachment["volume_id"],
        }
        for attachment in row["attachments"]
    ]


def _render_metadata(row: Row, req: Request) -> dict[str, str]:
    return {**row["metadata"], **({} if row["readonly"] is None else {"readonly": str(row["readonly"])})}


def _get_none(row: Row, req: Request) -> None:
    """Return None, for attributes of features that the backend does not have."""


_BRIEF = View("volume", Out("id", item("id")), Out("name", item("name")), Out("links", build_links_getter("volumes")))
VOLUME = Resource(
    "volume", "volumes", volumes, VolumeNotFound, CONVENTIONS,
    (
        *COMMON,
        Attribute("size", Int(1, 2**31 - 1, null=True), set="create"),
        Attribute("metadata", replace(ENTRIES, null=True), {}, get=_render_metadata),
        Attribute("multiattach", Bool(null=True), False, set="create"),
        Attribute("imageRef", TEXT, set="create", at=HIDDEN),
        Attribute("snapshot_id", TEXT, set="create"),
        Attribute("source_volid", TEXT, set="create"),
        Attribute("volume_type", TEXT, set="create"),
        Attribute("availability_zone", TEXT, set="create"),
        # Clients may send these; the service gives them values of its own.
        Attribute("user_id", TEXT, set="create"),
        Attribute("project_id", TEXT, set="create", at=HIDDEN),
        Attribute("status", TEXT, set="create"),
        Attribute("attach_status", TEXT, set="create", at=HIDDEN),
        Attribute("backup_id", TEXT, set="create", at=HIDDEN),
        Attribute("source_replica", TEXT, set="create", at=HIDDEN),
        Attribute("consistencygroup_id", TEXT, set="create", get=_get_none),
        Attribute("group_id", TEXT, set="create", get=_get_none, since="3.13"),
        Attribute("bootable", default=False, get=lambda row, req: str(row["bootable"]).lower()),
        Attribute("name_id", at=HIDDEN),
        Attribute("readonly", at=HIDDEN),
        Attribute("image_metadata", at=HIDDEN),
        Attribute("attachments", get=_render_attachments, column=""),
        Attribute("links", get=build_links_getter("volumes"), column=""),
        Attribute("encrypted", default=False, column=""),
        Attribute("replication_status", column=""),
        Attribute("provider_id", column="", since="3.21", seen_by=ADMINS),
        Attribute("shared_targets", default=False, column="", since="3.48"),
        Attribute("service_uuid", column="", since="3.48"),
        Attribute("cluster_name", column="", since="3.61", seen_by=ADMINS),
        Attribute("volume_type_id", column="", get=item("type_id"), since="3.63"),
        Attribute("consumes_quota", default=True, column="", since="3.65"),
        Attribute("os-vol-tenant-attr:tenant_id", column="project_id", at=NOT_IN_CREATE),
        Attribute("migration_status", at=NOT_IN_CREATE, seen_by=ADMINS),
        Attribute("os-vol-host-attr:host", column="host", at=NOT_IN_CREATE, seen_by=ADMINS,
                  get=lambda row, req: row["host"] or HOST),
        Attribute("os-vol-mig-status-attr:migstat", column="migration_status", at=NOT_IN_CREATE, seen_by=ADMINS),
        Attribute("os-vol-mig-status-attr:name_id", column="name_id", at=NOT_IN_CREATE, seen_by=ADMINS),
        Attribute("volume_image_metadata", column="", at=NOT_IN_CREATE,
                  get=lambda row, req: row["image_metadata"] or ABSENT),
    ),
    filters={"display_name": lambda names: match_columns({"name": names}, "display")},
    derive=_derive,
)  # fmt: skip
_ONE = "/volumes/{id}"
OPS: tuple[Op, ...] = (
    Op("GET", "/volumes", handlers.build_list_handler(VOLUME, _BRIEF), policy="volume:get_all", **LIST),
    Op("GET", "/volumes/detail", handlers.build_list_handler(VOLUME), policy="volume:get_all", **LIST),
    Op(
        "GET",
        "/volumes/summary",
        _summarize,
        policy="volume:get_all",
        query=Query(open=True),
        since="3.12",
        flags={"metadata": "3.36"},
    ),
    Op("GET", _ONE, handlers.build_show_handler(VOLUME), task_on=_get_id_if_busy),
    Op("PUT", _ONE, handlers.build_update_handler(VOLUME), policy="volume:update", body=VOLUME.body("update")),
    Op("DELETE", _ONE, _delete, policy="volume:delete", also=("volume:force_delete",), query=Query(open=True), ok=202),
    *build_metadata_ops(VOLUME),
)
