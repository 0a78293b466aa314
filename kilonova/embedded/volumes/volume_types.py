"""Volume types and their extra specs. The types `__DEFAULT__` and `multiattach` exist from the start."""

from __future__ import annotations

import operator
from dataclasses import replace
from typing import Any

import sqlalchemy as sa

from kilonova.core import ids
from kilonova.embedded.database_access import Duplicate, Row, transact
from kilonova.embedded.list_queries import CALLER_PROJECT, match_columns
from kilonova.embedded.resource import crud, handlers, lists
from kilonova.embedded.resource.crud import build_row, fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource, Search, get_caller
from kilonova.embedded.volumes import listing
from kilonova.embedded.volumes.api_conventions import ENTRIES, FLAG, NAME, TEXT, Op, Request, parse_flag
from kilonova.embedded.volumes.errors import AbsentResource, InvalidInput, KeyNotFound, TypeExists, TypeNotFound
from kilonova.embedded.volumes.listing import CONVENTIONS, LIST
from kilonova.embedded.volumes.policy import ADMINS, MEMBERS
from kilonova.embedded.volumes.tables import TYPE_ACCESS, types, volumes
from kilonova.http.fields import DESCRIPTION, Field, Map, Obj, nullable, wrap
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

DEFAULT = "__DEFAULT__"
SHARED_SPEC = {"multiattach": "<is> True"}
_EXCLUSIVE = SHARED_SPEC | {"cacheable": "<is> True"}
_ZONES, _STORE = "RESKEY:availability_zones", "image_service:store_id"
_USER_VISIBLE_SPECS = (_ZONES, "multiattach", "replication_enabled")
_ACCESSIBLE = sa.select(TYPE_ACCESS.c.volume_type_id).where(TYPE_ACCESS.c.project_id == CALLER_PROJECT)
_INITIAL_TYPES: tuple[tuple[str, str, dict[str, str]], ...] = (
    (DEFAULT, "Default Volume Type", {}),
    ("multiattach", "For several servers at once", SHARED_SPEC),
)


def bootstrap(database: Database, *, multiattach: bool = True) -> None:
    """Create the default volume type, and optionally the type `multiattach`, if no type exists."""

    def work(c: Connection) -> None:
        if not types.any(c, {}):
            for name, description, specs in _INITIAL_TYPES if multiattach else _INITIAL_TYPES[:1]:
                row = build_row(TYPE, {"name": name, "description": description, "extra_specs": specs})
                types.insert(c, row | {"updated_at": row["created_at"]})

    transact(database, work)


def get_type(c: Connection, caller: Caller, key: str | None) -> Row:
    """Return the volume type with this id or name, or the default type if there is no key. Raises TypeNotFound."""
    return get_named_type(c, caller, key or DEFAULT)


def get_named_type(c: Connection, caller: Caller, key: str) -> Row:
    """Return the volume type with this id or name.

    Raises TypeNotFound if it does not exist or is private and the caller is neither on its access list nor an
    administrator.
    """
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


def check_usable(volume_type: Row, size: int) -> None:
    """Raise InvalidInput if the service cannot provide a volume of this type and size."""
    check_size(volume_type, size)
    if volume_type["encryption"]:
        raise InvalidInput(
            f"Volume type {volume_type['name']} is encrypted, and the embedded volume service has no key manager."
        )


def check_size(volume_type: Row, size: int) -> None:
    """Raise InvalidInput unless a size in GB is within the bounds that a type's extra specs set."""
    for name, exceeds in (("provisioning:min_vol_size", operator.lt), ("provisioning:max_vol_size", operator.gt)):
        bound = (volume_type["extra_specs"].get(name) or "").strip()
        if bound and (not (bound.isascii() and bound.isdigit()) or exceeds(size, int(bound))):
            raise InvalidInput(f"Volume type {volume_type['name']} has {name} = {bound}, which excludes {size} GB.")


def list_zones(volume_type: Row) -> list[str] | None:
    """Return the availability zones to which a type restricts its volumes; None if it allows all."""
    if _ZONES not in volume_type["extra_specs"]:
        return None
    return [zone.strip() for zone in (volume_type["extra_specs"][_ZONES] or "").split(",") if zone]


def _show(req: Request) -> Row:
    if req.path["id"] != "default":
        return handlers.render_one(req, TYPE, crud.show(get_caller(req), TYPE, req.path["id"]))
    with req.api.database.read() as c:
        return handlers.render_one(req, TYPE, get_type(c, get_caller(req), None), "default")


def _create(c: Connection, caller: Caller, row: Row) -> None:
    _check_name(row["name"])
    try:
        TYPE.insert(c, row)
    except Duplicate as error:
        raise TypeExists(name=row["name"]) from error


def _check_name(name: str) -> None:
    if not name.strip():
        raise InvalidInput("Volume type name can not be empty.")


def _update(req: Request) -> Row:
    """Update a type. A member that is null stays as it is."""
    changes = {name: value for name, value in req.body["volume_type"].items() if value is not None}
    if not changes:
        raise InvalidInput("Specify the name, the description or is_public of the volume type.")
    return handlers.render_one(req, TYPE, crud.update(get_caller(req), TYPE, req.path["id"], changes), "update")


def _check_update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    name = (row | changes)["name"]
    _check_name(name)
    if any(other["id"] != row["id"] for other in types.find(c, {"name": name})):
        raise TypeExists(name=name)
    if row["name"] == DEFAULT != name:
        raise InvalidInput("The default volume type cannot be renamed.")


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    if row["name"] == DEFAULT:
        raise InvalidInput("The default volume type cannot be deleted.")
    if volumes.any(c, {"type_id": row["id"]}):
        raise InvalidInput(f"Volume type {row['id']} is used by volumes.")
    types.delete(c, row["id"])


def _build_search(req: Request, caller: Caller, resource: Resource) -> Search:
    """Build the search for volume types. As in Cinder, those that the caller's project may use count as public."""
    names = req.query.keys() - listing.PAGING - {"is_public", "all_tenants"}
    if not (caller.privileged or req.flag("type_filters")):
        names = set()
    conditions = listing.parse_filters(req, caller, resource, names, strict=True)
    specs = listing.parse_entries(lists.get_query_value(req, "extra_specs")) if "extra_specs" in names else None
    if not caller.privileged and (specs or {}).keys() - set(_USER_VISIBLE_SPECS):
        conditions = listing.NOTHING
    wanted = lists.get_query_value(req, "is_public", "true") if caller.privileged else "true"
    public = None if wanted.lower() == "none" else parse_flag("is_public", wanted)
    conditions &= match_columns({"is_public": False} if public is False else {})
    return Search(conditions, everywhere=not public, **listing.parse_paging(req, resource))


def _get_visible_specs(row: Row, req: Request) -> dict[str, str]:
    """Return the extra specs that the caller may see; backend-specific keys are for administrators only."""
    is_admin = req.allowed(ADMINS)
    return {key: value for key, value in row["extra_specs"].items() if is_admin or key in _USER_VISIBLE_SPECS}


TYPE = Resource(
    "volume_type", "volume_types", types, TypeNotFound, replace(CONVENTIONS, search=_build_search),
    (
        Attribute("id"),
        Attribute("name", NAME, REQUIRED),
        Attribute("description", DESCRIPTION),
        Attribute("is_public", FLAG, True, set="update"),
        Attribute("extra_specs", replace(ENTRIES, value=TEXT), {}, set="create", get=_get_visible_specs),
        Attribute("os-volume-type-access:is_public", FLAG, True, set="create", column="is_public", seen_by=MEMBERS,
                  at=dict.fromkeys(("show", "create"), "3.0")),
        Attribute("qos_specs_id", column="", seen_by=ADMINS, at=dict.fromkeys(("show", "default"), "3.0")),
    ),
    filters={"extra_specs": listing.build_entries_filter(types.table.c.extra_specs)},
    owned=False,
    shared={"is_public": True, "id": _ACCESSIBLE},
    create=_create,
    update=_check_update,
    delete=_delete,
)  # fmt: skip


# -- extra specs -------------------------------------------------------------------------------------------------


def _list_specs(req: Request) -> Row:
    with req.api.database.read() as c:
        return {"extra_specs": _get_visible_specs(fetch(c, get_caller(req), TYPE, req.path["id"]), req)}


def _show_spec(req: Request) -> Row:
    key = req.path["key"]
    specs = _list_specs(req)["extra_specs"]
    if key not in specs:
        raise KeyNotFound(id=key, what=f"volume type {req.path['id']}")
    return {key: specs[key]}


def _change_specs(req: Request, updates: dict[str, str], drop: str | None = None) -> None:
    with req.api.database.write() as c:
        row = fetch(c, get_caller(req), TYPE, req.path["id"], lock=True)
        if volumes.any(c, {"type_id": row["id"]}):
            raise InvalidInput(f"The extra specs of volume type {row['name']} cannot change: volumes use the type.")
        if drop is not None and drop not in row["extra_specs"]:
            raise KeyNotFound(id=drop, what=f"volume type {row['id']}")
        if updates.get(_STORE):
            raise AbsentResource(kind="Image store", id=updates[_STORE])
        specs = {key: value for key, value in (row["extra_specs"] | updates).items() if key != drop}
        if updates.keys() & _EXCLUSIVE.keys() and specs.items() >= _EXCLUSIVE.items():
            raise InvalidInput("A volume type cannot be both multiattach and cacheable.")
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


_CHANGES = Obj(Field("name", nullable(NAME)), Field("description", DESCRIPTION), Field("is_public", FLAG))
_SPEC_ENTRIES = Map(r"^[a-zA-Z0-9_:.-]{1,255}$", TEXT)
_ONE, _SPECS = "/types/{id}", "/types/{id}/extra_specs"
_TYPE, _EXTRA = "volume_extension:type", "volume_extension:types_extra_specs"
OPS: tuple[Op, ...] = (
    Op("GET", "/types", handlers.build_list_handler(TYPE), policy=f"{_TYPE}_get_all", **LIST),
    Op(
        "POST", "/types", handlers.build_create_handler(TYPE), policy=f"{_TYPE}_create", body=TYPE.body("create"),
        errors=(409,),
    ),
    Op("GET", _ONE, _show, policy=f"{_TYPE}_get"),
    Op("PUT", _ONE, _update, policy=f"{_TYPE}_update", body=wrap("volume_type", _CHANGES), errors=(409,)),
    Op("DELETE", _ONE, handlers.build_delete_handler(TYPE), policy=f"{_TYPE}_delete", ok=202),
    Op("GET", _SPECS, _list_specs, policy=f"{_EXTRA}:index"),
    Op("POST", _SPECS, _add_specs, policy=_EXTRA, body=wrap("extra_specs", _SPEC_ENTRIES)),
    Op("GET", f"{_SPECS}/{{key}}", _show_spec, policy=f"{_EXTRA}:index"),
    Op("PUT", f"{_SPECS}/{{key}}", _set_spec, policy=_EXTRA, body=_SPEC_ENTRIES),
    Op("DELETE", f"{_SPECS}/{{key}}", _drop_spec, policy=_EXTRA, ok=202),
)  # fmt: skip
