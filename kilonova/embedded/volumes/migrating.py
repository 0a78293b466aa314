"""Migration of volumes between the two pools of the backend.

A volume that no server has changes its pool at once. For one in use there is a second volume in the other pool, the
target, until compute has copied the guest's data to it and reports so. Then the volume gets the target's attachment,
file and pool, and the target is gone.
"""

from __future__ import annotations

from typing import Any

from kilonova.core.errors import KilonovaError
from kilonova.embedded.resource.changes import commit, fetch, new_row
from kilonova.embedded.resource.definition import caller_of
from kilonova.embedded.store import Row
from kilonova.embedded.volumes.attachments import MIGRATING, settle
from kilonova.embedded.volumes.backend import Backend, volume_file
from kilonova.embedded.volumes.conventions import Op, Request
from kilonova.embedded.volumes.errors import InvalidInput
from kilonova.embedded.volumes.tables import attachments, snapshots, volumes
from kilonova.embedded.volumes.volumes import HOST, POOLS, VOLUME, change
from kilonova.http.fields import UUID, Bool, Field, Obj, Str
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

SUCCESS, ERROR = "success", "error"


def _target_of(volume: str) -> str:
    """Return the migration_status of the target of a volume."""
    return f"target:{volume}"


def _migrate(req: Request) -> None:
    """Move a volume to another pool. If a server has it, compute copies the data."""
    caller, key, host = caller_of(req), req.path["id"], req.body["host"]
    if host not in POOLS:
        raise InvalidInput(f"Invalid host: there is no pool {host}, only {' and '.join(POOLS)}.")

    def begin(c: Connection) -> tuple[str, str] | None:
        volume = fetch(c, caller, VOLUME, key, lock=True)
        _check(c, volume, host)
        held = attachments.find(c, {"volume_id": key})
        if not held:
            change(c, key, host=host, migration_status=SUCCESS)
            return None
        if len(held) > 1 or held[0]["status"] != "attached" or held[0]["instance_uuid"] is None:
            raise InvalidInput(f"Invalid volume: volume {key} has an attachment that cannot be moved.")
        kept = {name: volume[name] for name in volume if name not in ("id", "name_id", "created_at", "updated_at")}
        target = new_row(
            VOLUME, kept | {"project_id": "", "status": "available", "host": host, "migration_status": _target_of(key)}
        )
        volumes.insert(c, target)
        req.api.backend.allocate(target)
        change(c, key, migration_status=MIGRATING)
        return held[0]["instance_uuid"], target["id"]

    begun = commit(caller, begin)
    if begun is not None:
        server, target = begun
        try:
            req.api.swap(server, key, target)
        except KilonovaError as error:
            if error.status < 500:  # compute will not do it
                commit(caller, lambda c: finish(c, req.api.backend, key, target, failed=True))
            else:
                commit(caller, lambda c: _end_unless_begun(c, req.api.backend, key, target))
            raise InvalidInput(f"Compute does not move the data of volume {key}: {error.text}") from error


def _check(c: Connection, volume: Row, host: str) -> None:
    """Raises InvalidInput unless the volume can migrate to the pool."""
    why = ""
    if volume["status"] not in ("available", "in-use"):
        why = f"its status is {volume['status']}"
    elif volume["migration_status"] not in (None, SUCCESS, ERROR):
        why = "it is being migrated"
    elif (volume["host"] or HOST) == host:
        why = f"it is in the pool {host}"
    elif snapshots.find(c, {"volume_id": volume["id"]}):
        why = "it has snapshots"
    if why:
        raise InvalidInput(f"Invalid volume: volume {volume['id']} cannot be migrated, because {why}.")


def _complete(req: Request) -> Row:
    """Compute has copied the data of a volume in use, or could not."""
    caller, key, target = caller_of(req), req.path["id"], req.body["new_volume"]

    def work(c: Connection) -> None:
        fetch(c, caller, VOLUME, key, lock=True)
        fetch(c, caller, VOLUME, target)
        finish(c, req.api.backend, key, target, failed=req.body.get("error", False))

    commit(caller, work)
    return {"save_volume_id": key}


def finish(c: Connection, backend: Backend, key: str, target: str, *, failed: bool) -> None:
    """Give a volume the pool and the attachment of its target, or leave it as it is; and remove the target."""
    volume, other = volumes.get(c, key, lock=True), volumes.get(c, target, lock=True)
    if volume is None or other is None or other["migration_status"] != _target_of(key):
        raise InvalidInput(f"Invalid volume: volume {target} is not the target of a migration of volume {key}.")
    if failed:
        attachments.delete(c, {"volume_id": target})
        change(c, key, migration_status=ERROR)
    else:
        attachments.delete(c, {"volume_id": key})
        attachments.update(c, {"volume_id": target}, {"volume_id": key})
        change(c, key, host=other["host"], name_id=target, migration_status=SUCCESS)
        backend.allocate(volume | {"name_id": target})  # it may have been extended meanwhile
        settle(c, volume | {"migration_status": SUCCESS})
    volumes.delete(c, target)
    backend.queue(c, "delete", other, None, volume_file(other if failed else volume))


def end_forgotten(database: Database, backend: Backend) -> None:
    """At the start: end migrations that compute does not know of, because the service ended before it asked."""
    with database.write() as c:
        for volume in volumes.find(c, {"migration_status": MIGRATING}):
            targets = volumes.find(c, {"migration_status": _target_of(volume["id"])})
            for target in targets:
                _end_unless_begun(c, backend, volume["id"], target["id"])


def _end_unless_begun(c: Connection, backend: Backend, key: str, target: str) -> None:
    """Compute reports how a migration has ended once it has reserved the target, and cannot begin without one."""
    there = volumes.get(c, key, lock=True) and volumes.get(c, target, lock=True)
    if there and not attachments.find(c, {"volume_id": target}):
        finish(c, backend, key, target, failed=True)


def _pools(req: Request) -> dict[str, Any]:
    return {"pools": [{"name": name, "capabilities": {"volume_backend_name": "simulated"}} for name in POOLS]}


_PATH, _RULE = "/volumes/{id}/action", "volume_extension:volume_admin_actions:"
OPS: tuple[Op, ...] = (
    Op("POST", _PATH, _migrate, policy=_RULE + "migrate_volume", action="os-migrate_volume", ok=202, errors=(409,),
       body=Obj(Field("host", Str(1, 255), required=True), Field("force_host_copy", Bool()),
                Field("lock_volume", Bool()))),
    Op("POST", _PATH, _complete, policy=_RULE + "migrate_volume_completion", action="os-migrate_volume_completion",
       errors=(409,), body=Obj(Field("new_volume", UUID, required=True), Field("error", Bool()))),
    Op("GET", "/scheduler-stats/get_pools", _pools, policy="scheduler_extension:scheduler_stats:get_pools"),
)  # fmt: skip
