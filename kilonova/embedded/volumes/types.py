"""Volume types and their extra specs. The types `__DEFAULT__` and `multiattach` exist from the start."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from kilonova.core import ids
from kilonova.embedded.resource import handlers
from kilonova.embedded.resource.changes import new_row
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Handler, Resource, Search, caller_of
from kilonova.embedded.store import Duplicate, Row, transact
from kilonova.embedded.volumes.conventions import CONVENTIONS, ENTRIES, LIST, NAME, TEXT, Op, Request, page
from kilonova.embedded.volumes.errors import InvalidInput, KeyNotFound, TypeExists, TypeNotFound
from kilonova.embedded.volumes.policy import ADMINS
from kilonova.embedded.volumes.tables import types, volumes
from kilonova.http.fields import Bool, wrap
from kilonova.http.views import ABSENT
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

DEFAULT = "__DEFAULT__"
SHARED_SPEC = {"multiattach": "<is> True"}
_FOR_USERS = ("RESKEY:availability_zones", "multiattach", "replication_enabled")
_FIRST: tuple[tuple[str, str, dict[str, str]], ...] = (
    (DEFAULT, "Default Volume Type", {}),
    ("multiattach", "For several servers at once", SHARED_SPEC),
)


def bootstrap(database: Database) -> None:
    """Create the initial volume types if no type exists."""

    def work(c: Connection) -> None:
        if not types.any(c, {}):
            for name, description, specs in _FIRST:
                types.insert(c, new_row(TYPE, {"name": name, "description": description, "extra_specs": specs}))

    transact(database, work)


def named(c: Connection, caller: Caller, key: str | None) -> Row:
    """Return the volume type with this id or name, or the default type for None.

    Raises TypeNotFound if it does not exist or is private and the caller is not an administrator.
    """
    key = key or DEFAULT
    row = types.get(c, key) if ids.is_uuid_like(key) else None
    volume_type = row or next(iter(types.find(c, {"name": key})), None)
    if volume_type is None or not (volume_type["is_public"] or caller.privileged):
        raise TypeNotFound(id=key)
    return volume_type


def _or_default(handler: Handler) -> Handler:
    """Wrap a handler so that it first resolves the type id in the URL to a type that the caller can see.

    In a GET request, the id `default` means the default volume type.
    """

    def with_id(req: Request) -> Any:
        key = None if req.path["id"] == "default" and req.op.method == "GET" else req.path["id"]
        if key is not None and not ids.is_uuid_like(key):
            raise TypeNotFound(id=key)
        with req.api.database.read() as c:
            req.path["id"] = named(c, caller_of(req), key)["id"]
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


def _all(req: Request, caller: Caller, resource: Resource) -> Search:
    """Build the search for all volume types visible to the caller; this list has no filters."""
    return Search(**page(req, resource))


def _seen_specs(row: Row, req: Request) -> dict[str, str]:
    """Return the extra specs that the caller may see; backend-specific keys are for administrators only."""
    is_admin = req.allowed(ADMINS)
    return {key: value for key, value in row["extra_specs"].items() if is_admin or key in _FOR_USERS}


TYPE = Resource(
    "volume_type", "volume_types", types, TypeNotFound, replace(CONVENTIONS, search=_all),
    (
        Attribute("id"),
        Attribute("name", NAME, REQUIRED),
        Attribute("description", TEXT),
        Attribute("is_public", Bool(), True, set="update"),
        Attribute("extra_specs", ENTRIES, {}, set="create", get=_seen_specs),
        Attribute("os-volume-type-access:is_public", Bool(), True, set="create", column="is_public"),
        Attribute("qos_specs_id", column="", seen_by=ADMINS,
                  get=lambda row, req: None if req.op.method == "GET" else ABSENT),
    ),
    owned=False,
    shared={"is_public": True},
    create=_create,
    update=_update,
    delete=_delete,
)  # fmt: skip


def _encryption(req: Request) -> Row:
    """Show a type's encryption: always empty, as in Cinder for unencrypted types, since nothing is encrypted."""
    return {}


# -- extra specs -------------------------------------------------------------------------------------------------


def _specs(req: Request) -> Row:
    with req.api.database.read() as c:
        return {"extra_specs": _seen_specs(named(c, caller_of(req), req.path["id"]), req)}


def _spec(req: Request) -> Row:
    key = req.path["key"]
    specs = _specs(req)["extra_specs"]
    if key not in specs:
        raise KeyNotFound(id=key, what=f"volume type {req.path['id']}")
    return {key: specs[key]}


def _change_specs(req: Request, updates: dict[str, str], drop: str | None = None) -> None:
    with req.api.database.write() as c:
        row = named(c, caller_of(req), req.path["id"])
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
    Op("GET", "/types", handlers.listing(TYPE), policy=f"{_TYPE}_get_all", **LIST),
    Op("POST", "/types", handlers.creating(TYPE), policy=f"{_TYPE}_create", body=TYPE.body("create"), errors=(409,)),
    Op("GET", _ONE, _or_default(handlers.showing(TYPE)), policy=f"{_TYPE}_get"),
    Op("PUT", _ONE, _or_default(handlers.updating(TYPE)), policy=f"{_TYPE}_update", body=TYPE.body("update", min=1),
       errors=(409,)),
    Op("DELETE", _ONE, _or_default(handlers.deleting(TYPE)), policy=f"{_TYPE}_delete", ok=202),
    Op("GET", f"{_ONE}/encryption", _or_default(_encryption), policy="volume_extension:volume_type_encryption:get"),
    Op("GET", _SPECS, _specs, policy=f"{_EXTRA}:index"),
    Op("POST", _SPECS, _add_specs, policy=_EXTRA, body=wrap("extra_specs", ENTRIES)),
    Op("GET", f"{_SPECS}/{{key}}", _spec, policy=f"{_EXTRA}:index"),
    Op("PUT", f"{_SPECS}/{{key}}", _set_spec, policy=_EXTRA, body=ENTRIES),
    Op("DELETE", f"{_SPECS}/{{key}}", _drop_spec, policy=_EXTRA, ok=202),
)  # fmt: skip
