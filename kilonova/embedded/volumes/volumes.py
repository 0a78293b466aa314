"""The volume resource: its attributes, and the list, show, update and delete APIs. Creation is in `create`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.embedded.database_access import Row
from kilonova.embedded.list_queries import Conditions, condition
from kilonova.embedded.resource import crud, handlers
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import Attribute, Caller, Resource, get_caller
from kilonova.embedded.volumes import listing
from kilonova.embedded.volumes.api_conventions import (
    ENTRIES,
    HIDDEN,
    NAME,
    ONLY_IN_SHOW,
    SIZE,
    TEXT,
    Op,
    Request,
    build_common_attributes,
    build_links_getter,
    build_update_handler,
    check_visible,
    parse_query_flag,
)
from kilonova.embedded.volumes.backend import CREATING, UPLOADING, get_snapshot_filename, get_volume_filename, has_job
from kilonova.embedded.volumes.errors import InvalidInput, InvalidStatus, VolumeNotFound
from kilonova.embedded.volumes.listing import CONVENTIONS, LIST, lists_all_projects
from kilonova.embedded.volumes.metadata import build_metadata_ops
from kilonova.embedded.volumes.policy import ADMINS
from kilonova.embedded.volumes.tables import VOLUMES, attachments, snapshots, types, volumes
from kilonova.http.fields import UUID, Converted, Query, Raw, nullable
from kilonova.http.versions import Since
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


def is_migrating(volume: Row) -> bool:
    """Return whether a volume is the source or the target of an unfinished migration."""
    return volume["migration_status"] not in (None, "error", "success")


def check_not_in_maintenance(volume: Row) -> None:
    """Raise InvalidStatus if a volume is in maintenance."""
    if volume["status"] == "maintenance":
        raise InvalidStatus(what="volume", id=volume["id"], wanted="out of maintenance", now=volume["status"])


def _get_id_if_busy(req: Request) -> str | None:
    with req.api.database.read() as c:
        row = fetch(c, get_caller(req), VOLUME, req.path["id"])
    return row["id"] if row["status"] in _TRANSITIONAL_STATUSES else None


# -- delete ------------------------------------------------------------------------------------------------------


def _delete(req: Request) -> None:
    cascade, forced = parse_query_flag(req, "cascade"), req.flag("force") and parse_query_flag(req, "force")
    if forced:
        check_visible(req, VOLUME)
        req.authorize("volume:force_delete")
    delete_volume(get_caller(req), req.path["id"], forced=forced, cascade=cascade)


def delete_volume(caller: Caller, key: str, *, forced: bool = False, cascade: bool = False) -> None:
    """Delete a volume; with `cascade` also its snapshots, and with `forced` regardless of their statuses.

    Raises VolumeNotFound, InvalidStatus, or InvalidInput if it is attached, is being migrated or has snapshots.
    """
    with caller.api.database.write() as c:
        row = fetch(c, caller, VOLUME, key, lock=True)
        if row["status"] not in DELETABLE and not forced:
            raise InvalidStatus(what="volume", id=key, wanted=" or ".join(DELETABLE), now=row["status"])
        if is_migrating(row) or attachments.any(c, {"volume_id": key, "status": "attached"}):
            raise InvalidInput(f"Invalid volume: volume {key} is attached or migrating, so it cannot be deleted.")
        volume_snapshots = snapshots.find(c, {"volume_id": key})
        if not all(cascade and (forced or _may_delete(c, caller, snapshot)) for snapshot in volume_snapshots):
            raise InvalidInput(f"Invalid volume: volume {key} still has snapshots, so it cannot be deleted.")
        for snapshot in volume_snapshots:
            snapshots.remove(c, snapshot)
            caller.api.backend.queue(c, "delete", snapshot, None, get_snapshot_filename(snapshot["id"]))
        attachments.delete(c, {"volume_id": key})
        volumes.remove(c, row)
        caller.api.backend.queue(c, "delete", row, None, get_volume_filename(row))
        c.announce(key)


def _may_delete(c: Connection, caller: Caller, snapshot: Row) -> bool:
    is_idle = snapshot["status"] in ("available", "error") or has_job(c, snapshot, CREATING)
    return is_idle and (caller.privileged or snapshot["project_id"] == caller.project_id)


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
    names = {row["id"]: row["name"] for row in types.find(c, {"id": list({row["type_id"] for row in rows})})}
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
    """Return a volume's metadata with its read-only flag, and the mode that `os-attach` has set."""
    modes = [one["attach_mode"] for one in row["attachments"] if one["connector"] is None and one["mountpoint"]]
    readonly = {} if row["readonly"] is None else {"readonly": str(row["readonly"])}
    return {**row["metadata"], **readonly, **({"attached_mode": modes[-1]} if modes else {})}


def _filter_by_host(texts: Sequence[str]) -> Conditions:
    """Parse the filter `host`, which names a pool, a backend or a host."""
    pools = [pool for pool in POOLS if texts[-1] in (pool, pool.partition("#")[0], pool.partition("@")[0])]
    return condition("test", _IN_POOLS, pools=pools) if pools else listing.NOTHING


def _is_new(req: Request) -> bool:
    """Return whether the response is to a creation, at which Cinder has not chosen a backend yet."""
    return req.op.method == "POST"


def _show(req: Request) -> Row:
    if not req.allowed("volume:get_all"):
        raise VolumeNotFound(id=req.path["id"])
    return handlers.render_one(req, VOLUME, crud.show(get_caller(req), VOLUME, req.path["id"]))


def _get_none(row: Row, req: Request) -> None:
    """Return None, for attributes of features that the backend does not have."""


_IN_POOLS = sa.func.coalesce(VOLUMES.c.host, HOST).in_(sa.bindparam("pools", type_=sa.String, expanding=True))
_SHOWN_AS = {"managing": CREATING, "error_managing": "error"}
_SERVICE_UUID = "4f1d2c52-8a0e-5b7c-9d36-6b1f0c7e2a94"
_PADDED = replace(TEXT, max=None)  # its length counts without the white space around it
_BRIEF = View("volume", Out("id", item("id")), Out("name", item("name")), Out("links", build_links_getter("volumes")))
VOLUME = Resource(
    "volume", "volumes", volumes, VolumeNotFound, CONVENTIONS,
    (
        *build_common_attributes(_PADDED, _PADDED),
        Attribute("display_description", Converted(_PADDED, str.strip), column="description", at=HIDDEN),
        Attribute("size", replace(SIZE, type=Raw(SIZE.schema(None) | {"type": ["integer", "string", "null"]})),
                  set="create"),
        Attribute("metadata", replace(ENTRIES, null=True), {}, get=_render_metadata),
        Attribute("snapshot_id", nullable(UUID), set="create"),
        Attribute("source_volid", nullable(UUID), set="create"),
        Attribute("availability_zone", nullable(NAME), set="create"),
        Attribute("multiattach", default=False, get=lambda row, req: bool(row["multiattach"])),
        Attribute("volume_type"),
        Attribute("user_id"),
        Attribute("status", get=lambda row, req: _SHOWN_AS.get(row["status"], row["status"])),
        Attribute("consistencygroup_id", get=_get_none),
        Attribute("group_id", get=_get_none, since="3.13"),
        Attribute("bootable", default=False, get=lambda row, req: str(row["bootable"]).lower()),
        Attribute("name_id", at=HIDDEN),
        Attribute("readonly", at=HIDDEN),
        Attribute("image_metadata", at=HIDDEN),
        Attribute("attachments", get=_render_attachments, column=""),
        Attribute("links", get=build_links_getter("volumes"), column=""),
        Attribute("encrypted", default=False, column=""),
        Attribute("replication_status", column=""),
        Attribute("provider_id", column="", since="3.21", seen_by=ADMINS),
        Attribute("shared_targets", column="", since="3.48", get=lambda row, req: _is_new(req)),
        Attribute("service_uuid", column="", since="3.48",
                  get=lambda row, req: None if _is_new(req) else _SERVICE_UUID),
        Attribute("cluster_name", column="", since="3.61", seen_by=ADMINS),
        Attribute("volume_type_id", column="", get=item("type_id"), since="3.63"),
        Attribute("consumes_quota", default=True, column="", since="3.65"),
        Attribute("os-vol-tenant-attr:tenant_id", column="project_id", at=ONLY_IN_SHOW),
        Attribute("migration_status", seen_by=ADMINS),
        Attribute("os-vol-host-attr:host", column="host", at=ONLY_IN_SHOW, seen_by=ADMINS,
                  get=lambda row, req: row["host"] or HOST),
        Attribute("os-vol-mig-status-attr:migstat", column="migration_status", at=ONLY_IN_SHOW, seen_by=ADMINS),
        Attribute("os-vol-mig-status-attr:name_id", column="name_id", at=ONLY_IN_SHOW, seen_by=ADMINS),
        Attribute("volume_image_metadata", column="", at=ONLY_IN_SHOW,
                  get=lambda row, req: row["image_metadata"] or ABSENT),
    ),
    filters={
        "metadata": listing.build_entries_filter(VOLUMES.c.metadata),
        "glance_metadata": listing.build_entries_filter(VOLUMES.c.image_metadata),
        **{name: listing.build_time_filter(VOLUMES.c[name]) for name in ("created_at", "updated_at")},
        "consumes_quota": listing.filter_by_quota_use,
        "host": _filter_by_host,
    },
    update=lambda c, caller, row, changes: check_not_in_maintenance(row),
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
    Op("GET", _ONE, _show, also=("volume:get_all",), task_on=_get_id_if_busy),
    Op(
        "PUT",
        _ONE,
        build_update_handler(VOLUME),
        policy="volume:update",
        body=Since(VOLUME.body("update"), ("3.53", VOLUME.body("update", min=1))),
    ),
    Op(
        "DELETE",
        _ONE,
        _delete,
        policy="volume:delete",
        also=("volume:force_delete",),
        query=Query(open=True),
        flags={"force": "3.23"},
        ok=202,
    ),
    *build_metadata_ops(VOLUME, ENTRIES),
)
