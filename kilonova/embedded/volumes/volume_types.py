"""Volume types and their extra specs. The types `__DEFAULT__` and `multiattach` exist from the start."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import sqlalchemy as sa

from kilonova.core import ids
from kilonova.embedded.database_access import Duplicate, Row, transact
from kilonova.embedded.list_queries import CALLER_PROJECT, match_columns
from kilonova.embedded.resource import handlers, lists
from kilonova.embedded.resource.crud import build_row, fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Handler, Resource, Search, get_caller
from kilonova.embedded.volumes.api_conventions import CONVENTIONS, ENTRIES, LIST, NAME, TEXT, Op, Request, parse_paging
from kilonova.embedded.volumes.errors import InvalidInput, KeyNotFound, TypeExists, TypeNotFound
from kilonova.embedded.volumes.policy import ADMINS
from kilonova.embedded.volumes.tables import TYPE_ACCESS, types, volumes
from kilonova.http.fields import Bool, wrap
from kilonova.http.views import ABSENT
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

DEFAULT = "__DEFAULT__"
SHARED_SPEC = {"multiattach": "<is> True"}
_USER_VISIBLE_SPECS = ("RESKEY:availability_zones", "multiattach", "replication_enabled")
_ACCESSIBLE = sa.select(TYPE_ACCESS.c.volume_type_id).where(TYPE_ACCESS.c.project_id == CALLER_PROJECT)
_INITIAL_TYPES: tuple[tuple[str, str, dict[str, str]], ...] = (
    (DEFAULT, "Default Volume Type", {}),
    ("multiattach", "For several servers at once", SHARED_SPEC),
)


def bootstrap(database: Database) -> None:
    """Create the initial volume types if no type exists."""

    def work(c: Connection) -> None:
        if not types.any(c, {}):
            for name, description, specs in _INITIAL_TYPES:
                types.insert(c, build_row(TYPE, {"name": name, "description": description, "extra_specs": specs}))

    transact(database, work)


def get_type(c: Connection, caller: Caller, key: str | None) -> Row:
    """Return the volume type with this id or name, or the default type for None.

    Raises TypeNotFound if it does not exist or is private and the caller is neither on its access list nor an
    administrator.
    """
    key = key or DEFAULT
    row = types.get(c, key) if ids.is_uuid_like(key) else None
    volume_type = row or next(iter(types.find(c, {"name": key})), None)
    if volume_type is None:
        raise TypeNotFound(id=key)
    try:
        return volume_type if volume_type["is_public"] else fetch(c, caller, TYPE, volume_type["id"])
    except TypeNotFound:
        raise TypeNotFound(id=key) from None  # without the id of the hidden type


def is_multiattach(volume_type: Row) -> bool:
    """Return whether several servers can attach a volume of this type at once."""
    return bool(volume_type["extra_specs"].items() >= SHARED_SPEC.items())


def check_usable(volume_type: Row) -> None:
    """Raise InvalidInput if the service cannot provide volumes of this type."""
    if volume_type["encryption"]:
        raise InvalidInput(
            f"Volume type {volume_type['name']} is encrypted, and the embedded volume service has no key manager."
        )


def with_resolved_type(handler: Handler) -> Handler:
    """Wrap a handler so that it first resolves the type id in the URL to a type that the caller can see.

    In a GET request, the id `default` means the default volume type.
    """

    def with_id(req: Request) -> Any:
        key = None if req.path["id"] == "default" and req.op.method == "GET" else req.path["id"]
        if key is not None and not ids.is_uuid_like(key):
            raise TypeNotFound(id=key)
        with req.api.database.read() as c:
            req.path["id"] = get_type(c, get_caller(req), key)["id"]
        return handler(req)

    return with_id


def _create(c: Connection, caller: Caller, row: Row) -> None:
    row["name"] = row["name"].strip()
    if not row["name"]:
        raise InvalidInput("Volume type name can not be empty.")
    try:
        TYPE.insert(c, row)
    except Duplicate as error:
        raise TypeExists(name=row["name"]) from error


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if any(other["id"] != row["id"] for other in types.find(c, {"name": changes.get("name", row["name"])})):
        raise TypeExists(name=changes["name"])


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    if row["name"] == DEFAULT:
        raise InvalidInput("The default volume type cannot be deleted.")
    if volumes.any(c, {"type_id": row["id"]}):
        raise InvalidInput(f"Volume type {row['id']} is used by volumes.")
    types.delete(c, row["id"])


def _build_search(req: Request, caller: Caller, resource: Resource) -> Search:
    """Build the search for the volume types visible to the caller. As in Cinder, only administrators can filter."""
    wanted = lists.get_query_value(req, "is_public", "none")
    if wanted.lower() == "none" or not caller.privileged:
        return Search(**parse_paging(req, resource))
    where = types.parse_filters({"is_public": wanted})
    if where["is_public"]:  # Cinder counts the types that the caller's project may use as public
        return Search(everywhere=False, **parse_paging(req, resource))
    return Search(match_columns(where), **parse_paging(req, resource))


def _get_visible_specs(row: Row, req: Request) -> dict[str, str]:
    """Return the extra specs that the caller may see; backend-specific keys are for administrators only."""
    is_admin = req.allowed(ADMINS)
    return {key: value for key, value in row["extra_specs"].items() if is_admin or key in _USER_VISIBLE_SPECS}


TYPE = Resource(
    "volume_type", "volume_types", types, TypeNotFound, replace(CONVENTIONS, search=_build_search),
    (
        Attribute("id"),
        Attribute("name", NAME, REQUIRED),
        Attribute("description", TEXT),
        Attribute("is_public", Bool(), True, set="update"),
        Attribute("extra_specs", ENTRIES, {}, set="create", get=_get_visible_specs),
        Attribute("os-volume-type-access:is_public", Bool(), True, column="is_public"),
        Attribute("qos_specs_id", column="", seen_by=ADMINS,
                  get=lambda row, req: None if req.op.method == "GET" else ABSENT),
    ),
    owned=False,
    shared={"is_public": True, "id": _ACCESSIBLE},
    create=_create,
    update=_update,
    delete=_delete,
)  # fmt: skip


# -- extra specs -------------------------------------------------------------------------------------------------


def _list_specs(req: Request) -> Row:
    with req.api.database.read() as c:
        return {"extra_specs": _get_visible_specs(get_type(c, get_caller(req), req.path["id"]), req)}


def _show_spec(req: Request) -> Row:
    key = req.path["key"]
    specs = _list_specs(req)["extra_specs"]
    if key not in specs:
        raise KeyNotFound(id=key, what=f"volume type {req.path['id']}")
    return {key: specs[key]}


def _change_specs(req: Request, updates: dict[str, str], drop: str | None = None) -> None:
    with req.api.database.write() as c:
        row = get_type(c, get_caller(req), req.path["id"])
        if drop is not None and drop not in row["extra_specs"]:
            raise KeyNotFound(id=drop, what=f"volume type {row['id']}")
        specs = {key: value for key, value in (row["extra_specs"] | updates).items() if key != drop}
        types.update(c, row["id"], {"extra_specs": specs})


def _add_specs(req: Request) -> Row:
    _change_specs(req, req.body["extra_specs"])
    return {"extra_specs": req.body["extra_specs"]}


def _set_spec(req: Request) -> Any:
    if list(req.body) != [req.path["key"]]:
        raise InvalidInput("The body must hold the key that the path names, and no other.")
    _change_specs(req, req.body)
    return req.body


def _drop_spec(req: Request) -> None:
    _change_specs(req, {}, drop=req.path["key"])


_ONE, _SPECS = "/types/{id}", "/types/{id}/extra_specs"
_TYPE, _EXTRA = "volume_extension:type", "volume_extension:types_extra_specs"
OPS: tuple[Op, ...] = (
    Op("GET", "/types", handlers.build_list_handler(TYPE), policy=f"{_TYPE}_get_all", **LIST),
    Op(
        "POST", "/types", handlers.build_create_handler(TYPE), policy=f"{_TYPE}_create", body=TYPE.body("create"),
        errors=(409,),
    ),
    Op("GET", _ONE, with_resolved_type(handlers.build_show_handler(TYPE)), policy=f"{_TYPE}_get"),
    Op(
        "PUT", _ONE, with_resolved_type(handlers.build_update_handler(TYPE)), policy=f"{_TYPE}_update",
        body=TYPE.body("update", min=1,
    ),
       errors=(409,)),
    Op("DELETE", _ONE, with_resolved_type(handlers.build_delete_handler(TYPE)), policy=f"{_TYPE}_delete", ok=202),
    Op("GET", _SPECS, _list_specs, policy=f"{_EXTRA}:index"),
    Op("POST", _SPECS, _add_specs, policy=_EXTRA, body=wrap("extra_specs", ENTRIES)),
    Op("GET", f"{_SPECS}/{{key}}", _show_spec, policy=f"{_EXTRA}:index"),
    Op("PUT", f"{_SPECS}/{{key}}", _set_spec, policy=_EXTRA, body=ENTRIES),
    Op("DELETE", f"{_SPECS}/{{key}}", _drop_spec, policy=_EXTRA, ok=202),
)  # fmt: skip
