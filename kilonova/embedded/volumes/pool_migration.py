"""Migration of volumes between the backend's two pools (`os-migrate_volume`).

An unattached volume changes its pool at once. For an attached volume, a temporary target volume is created in the other
pool, and compute copies the guest's data to it. When compute reports completion, the volume takes over the target's
attachment, file and pool, and the target is deleted.
"""

from __future__ import annotations

from typing import Any

from kilonova.core.errors import KilonovaError
from kilonova.embedded.database_access import Row
from kilonova.embedded.resource.crud import build_row, commit, fetch
from kilonova.embedded.resource.definition import get_caller
from kilonova.embedded.volumes.api_conventions import FLAG, Op, Request, parse_query_flag
from kilonova.embedded.volumes.attachments import MIGRATING, sync_volume_status
from kilonova.embedded.volumes.backend import Backend, get_volume_filename
from kilonova.embedded.volumes.errors import InvalidInput
from kilonova.embedded.volumes.tables import attachments, snapshots, volumes
from kilonova.embedded.volumes.volumes import HOST, POOLS, VOLUME, is_migrating, update_volume
from kilonova.http.fields import UUID, Bool, Field, Null, Obj, Query, Str
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

SUCCESS, ERROR = "success", "error"
_CAPABILITIES = {"volume_backend_name": "simulated", "vendor_name": "Kilonova", "storage_protocol": "simulated"}


def _format_target_status(volume: str) -> str:
    """Return the `migration_status` value that marks a volume as the migration target of `volume`."""
    return f"target:{volume}"


def _migrate(req: Request) -> None:
    """Migrate a volume to another pool. If it is attached to a server, compute copies the data."""
    caller, key, host = get_caller(req), req.path["id"], req.body["host"]

    def begin(c: Connection) -> tuple[str, str] | None:
        volume = fetch(c, caller, VOLUME, key, lock=True)
        if host not in POOLS:
            raise InvalidInput(f"Invalid host: there is no pool {host}, only {' and '.join(POOLS)}.")
        _check(c, volume, host)
        existing = attachments.find(c, {"volume_id": key})
        if not existing:
            update_volume(c, key, host=host, migration_status=SUCCESS)
            return None
        if len(existing) > 1 or existing[0]["status"] != "attached" or existing[0]["instance_uuid"] is None:
            raise InvalidInput(f"Invalid volume: volume {key} has an attachment that cannot be moved.")
        copied = {name: volume[name] for name in volume if name not in ("id", "name_id", "created_at", "updated_at")}
        target = build_row(
            VOLUME,
            copied
            | {"project_id": "", "status": "available", "host": host, "migration_status": _format_target_status(key)},
        )
        volumes.insert(c, target)
        req.api.backend.allocate(target)
        update_volume(c, key, migration_status=MIGRATING)
        return existing[0]["instance_uuid"], target["id"]

    begun = commit(caller, begin)
    if begun is not None:
        server, target = begun
        try:
            req.api.swap(server, key, target)
        except KilonovaError as error:
            if error.status < 500:  # compute rejected the swap
                commit(caller, lambda c: finish(c, req.api.backend, key, target, failed=True))
            else:
                commit(caller, lambda c: _abort_unless_started(c, req.api.backend, key, target))
            raise InvalidInput(f"Compute does not move the data of volume {key}: {error.text}") from error


def _check(c: Connection, volume: Row, host: str) -> None:
    """Raise InvalidInput unless the volume can migrate to the pool `host`."""
    why = ""
    if volume["status"] not in ("available", "in-use"):
        why = f"its status is {volume['status']}"
    elif is_migrating(volume):
        why = "it is being migrated"
    elif (volume["host"] or HOST) == host:
        why = f"it is in the pool {host}"
    elif snapshots.find(c, {"volume_id": volume["id"]}):
        why = "it has snapshots"
    if why:
        raise InvalidInput(f"Invalid volume: volume {volume['id']} cannot be migrated, because {why}.")


def _complete(req: Request) -> Row:
    """Complete an attached volume's migration when compute reports that the copy succeeded or failed."""
    caller, key, target = get_caller(req), req.path["id"], req.body["new_volume"]

    def work(c: Connection) -> None:
        fetch(c, caller, VOLUME, key, lock=True)
        fetch(c, caller, VOLUME, target)
        finish(c, req.api.backend, key, target, failed=bool(req.body.get("error")))

    commit(caller, work)
    return {"save_volume_id": key}


def finish(c: Connection, backend: Backend, key: str, target: str, *, failed: bool) -> None:
    """End a volume's migration and delete the target volume.

    Unless `failed`, the volume first takes over the target's pool, file and attachment.
    """
    volume, other = volumes.get(c, key, lock=True), volumes.get(c, target, lock=True)
    if volume is None or other is None or other["migration_status"] != _format_target_status(key):
        raise InvalidInput(f"Invalid volume: volume {target} is not the target of a migration of volume {key}.")
    if failed:
        attachments.delete(c, {"volume_id": target})
        update_volume(c, key, migration_status=ERROR)
        if not attachments.find(c, {"volume_id": key}):  # it was detached meanwhile
            sync_volume_status(c, volume | {"migration_status": ERROR})
    else:
        attachments.delete(c, {"volume_id": key})
        attachments.update(c, {"volume_id": target}, {"volume_id": key})
        update_volume(c, key, host=other["host"], name_id=target, migration_status=SUCCESS)
        backend.allocate(volume | {"name_id": target})  # it may have been extended meanwhile
        sync_volume_status(c, volume | {"migration_status": SUCCESS})
    volumes.delete(c, target)
    backend.queue(c, "delete", other, None, get_volume_filename(other if failed else volume))


def abort_interrupted(database: Database, backend: Backend) -> None:
    """Fail the migrations that were interrupted before compute started to copy the data; call at startup."""
    with database.write() as c:
        for volume in volumes.find(c, {"migration_status": MIGRATING}):
            targets = volumes.find(c, {"migration_status": _format_target_status(volume["id"])})
            for target in targets:
                _abort_unless_started(c, backend, volume["id"], target["id"])


def _abort_unless_started(c: Connection, backend: Backend, key: str, target: str) -> None:
    """Fail a volume's pool migration, unless the compute service has reserved the target volume for the copy.

    If it has reserved the target, the compute service reports the outcome itself. Otherwise the target is deleted, so
    the copy can no longer start.
    """
    both_exist = volumes.get(c, key, lock=True) and volumes.get(c, target, lock=True)
    if both_exist and not attachments.find(c, {"volume_id": target}):
        finish(c, backend, key, target, failed=True)


def _list_pools(req: Request) -> dict[str, Any]:
    details = {"capabilities": _CAPABILITIES} if parse_query_flag(req, "detail") else {}
    filters = req.query.keys() - {"detail"} if req.flag("filters") else set()
    if (unknown := sorted(filters - {"name"})) and req.flag("strict_names"):
        raise InvalidInput(f"Invalid filters {','.join(unknown)} are found in query options.")
    wanted = req.query["name"][-1:] if "name" in filters else POOLS
    return {"pools": [{"name": name} | details for name in POOLS if name in wanted and not unknown]}


_PATH, _RULE = "/volumes/{id}/action", "volume_extension:volume_admin_actions:"
OPS: tuple[Op, ...] = (
    Op("POST", _PATH, _migrate, policy=_RULE + "migrate_volume", action="os-migrate_volume", ok=202, errors=(409,),
       body=Obj(Field("host", Str(1, 255), required=True), Field("force_host_copy", FLAG),
                Field("lock_volume", FLAG), Field("cluster", Null, since="3.16"))),
    Op("POST", _PATH, _complete, policy=_RULE + "migrate_volume_completion", action="os-migrate_volume_completion",
       errors=(409,), body=Obj(Field("new_volume", UUID, required=True), Field("error", Bool(null=True)))),
    Op("GET", "/scheduler-stats/get_pools", _list_pools, policy="scheduler_extension:scheduler_stats:get_pools",
       query=Query(open=True), flags={"filters": "3.28", "strict_names": "3.31"}),
)  # fmt: skip
