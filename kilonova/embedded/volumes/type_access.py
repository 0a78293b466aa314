"""The access lists of private volume types: the projects that may see and use a type."""

from __future__ import annotations

from kilonova.embedded.database_access import Row
from kilonova.embedded.resource.crud import commit, fetch
from kilonova.embedded.resource.definition import get_caller
from kilonova.embedded.volumes.api_conventions import NAME, Op, Request
from kilonova.embedded.volumes.errors import AccessExists, AccessNotFound, InvalidInput, NoAccessList
from kilonova.embedded.volumes.tables import type_access
from kilonova.embedded.volumes.volume_types import TYPE
from kilonova.http.fields import Field, Obj
from kilonova.sql.connection import Connection


def _list(req: Request) -> Row:
    with req.api.database.read() as c:
        kind = fetch(c, get_caller(req), TYPE, req.path["id"])
        if kind["is_public"]:
            raise NoAccessList
        rows = type_access.find(c, {"volume_type_id": kind["id"]})
    return {"volume_type_access": sorted(rows, key=lambda row: row["project_id"])}


def _lock_entry(c: Connection, req: Request) -> Row:
    """Lock the request's type, and return the entry of its access list that the request names."""
    kind = fetch(c, get_caller(req), TYPE, req.path["id"], lock=True)
    if kind["is_public"]:
        raise InvalidInput("Invalid volume type: Type access modification is not applicable to public volume type.")
    return {"volume_type_id": kind["id"], "project_id": req.body["project"]}


def _add(req: Request) -> None:
    def work(c: Connection) -> None:
        entry = _lock_entry(c, req)
        if type_access.any(c, entry):
            raise AccessExists(**entry)
        type_access.insert(c, entry)

    commit(get_caller(req), work)


def _remove(req: Request) -> None:
    def work(c: Connection) -> None:
        entry = _lock_entry(c, req)
        if not type_access.delete(c, entry):
            raise AccessNotFound(**entry)

    commit(get_caller(req), work)


_RULE, _BODY = "volume_extension:volume_type_access", Obj(Field("project", NAME, required=True))
OPS: tuple[Op, ...] = (
    Op("GET", "/types/{id}/os-volume-type-access", _list, policy=f"{_RULE}:get_all_for_type"),
    *(
        Op(
            "POST",
            "/types/{id}/action",
            handler,
            policy=f"{_RULE}:{name}",
            action=name,
            body=_BODY,
            ok=202,
            errors=(409,),
        )
        for name, handler in (("addProjectAccess", _add), ("removeProjectAccess", _remove))
    ),
)
