"""The service catalogue of tokens, and the APIs for its services, endpoints and regions."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

from kilonova.core.errors import Conflict, Forbidden, Invalid
from kilonova.embedded.database_access import Row, paginate
from kilonova.embedded.identity.api_conventions import (
    ENABLED,
    OPTIONAL_DESCRIPTION,
    SHORT_TEXT,
    Access,
    AttributeFixed,
    build_crud_ops,
    declare,
)
from kilonova.embedded.identity.limits import UnknownReference, remove_limits
from kilonova.embedded.identity.listing import build_query
from kilonova.embedded.identity.model import Op, Request, Token
from kilonova.embedded.identity.tables import ENDPOINTS, REGIONS, SERVICES
from kilonova.embedded.resource import crud, handlers
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, When, get_caller
from kilonova.http.fields import Converted, Enum, Field, Param, Query, Str, wrap
from kilonova.sql.connection import Connection

INTERFACES = ("public", "internal", "admin")
_PLACEHOLDER = re.compile(r"[$%]\(([^)]*)\)s|%%")
_PLACEHOLDERS = {"project_id": "project", "tenant_id": "project", "user_id": "user"}
"""The placeholders in endpoint URLs, and the part of the token whose id replaces each."""
_REGION_ID = Str(1, 255, pattern="^[^/]*$", null=True)


class BadPlaceholder(Invalid):
    code = "bad_placeholder"
    message = f"The URL of an endpoint cannot contain {{found}}; the placeholders are {', '.join(_PLACEHOLDERS)}."


class RegionExists(Conflict):
    code, message = "region_exists", "The region {id} already exists."


class RegionCycle(Invalid):
    code, message = "region_cycle", "The region {id} cannot be below itself."


class RegionInUse(Forbidden):
    code, message = "region_in_use", "Unable to delete region {id} because it or its child regions have endpoints."


def build_catalogue(connection: Connection, token: Token) -> list[dict[str, Any]]:
    """Return the services with their endpoints, as tokens and `/v3/auth/catalog` show them.

    As in Keystone, a token without a project lacks the endpoints whose URL contains the project's id.
    """
    endpoints: dict[str, list[dict[str, Any]]] = {}
    user_id = token.trust["trustor_user_id"] if token.trust else token.user["id"]
    known = {"user": user_id} | ({"project": token.project["id"]} if token.project else {})
    values = {name: known[part] for name, part in _PLACEHOLDERS.items() if part in known}
    for row in paginate(ENDPOINTS.find(connection, {"enabled": True}), sort=(("id", "asc"),))[0]:
        if values.keys() >= set(_PLACEHOLDER.findall(row["url"])) - {""}:
            url = _PLACEHOLDER.sub(lambda match: values.get(match[1], "%"), row["url"])
            endpoint = {name: row[name] for name in ("id", "interface", "region_id")}
            endpoints.setdefault(row["service_id"], []).append(endpoint | {"region": row["region_id"], "url": url})
    services = paginate(SERVICES.find(connection, {"enabled": True}), sort=(("type", "asc"), ("id", "asc")))[0]
    return [
        {"id": row["id"], "type": row["type"], "name": row["name"], "endpoints": endpoints.get(row["id"], [])}
        for row in services
    ]


# -- services ----------------------------------------------------------------------------------------------------


def _delete_service(c: Connection, caller: Caller, row: Row) -> None:
    ENDPOINTS.delete(c, {"service_id": row["id"]})
    remove_limits(c, {"service_id": row["id"]})
    SERVICES.delete(c, row["id"])


SERVICE = declare(
    "service",
    SERVICES,
    (
        Attribute("name", Str(1, 255), ""),
        Attribute("type", Str(1, 255), REQUIRED),
        OPTIONAL_DESCRIPTION,
        ENABLED,
    ),
    delete=_delete_service,
)


# -- regions -----------------------------------------------------------------------------------------------------


def _check_parent(c: Connection, caller: Caller, key: str, parent: str | None) -> None:
    """Raise ResourceNotFound if a region's parent does not exist, or RegionCycle if it is below the region."""
    while parent is not None:
        if parent == key:
            raise RegionCycle(id=key)
        parent = crud.fetch(c, caller, REGION, parent, lock=True)["parent_region_id"]


def _get_requested_id(req: Request) -> Row:
    return {"requested_id": req.body["region"].get("id")}


def _create_region(c: Connection, caller: Caller, row: Row) -> None:
    row["id"] = row["requested_id"] or row["id"]
    _check_parent(c, caller, row["id"], row["parent_region_id"])
    if REGIONS.get(c, row["id"]) is not None:
        raise RegionExists(id=row["id"])
    REGION.insert(c, row)


def _put_region(req: Request) -> Row:
    """Create the region with the id in the URL path."""
    body = req.body["region"]
    if body.get("id", req.path["id"]) != req.path["id"]:
        raise AttributeFixed(name="id")
    (row,) = crud.create(get_caller(req), REGION, [body], {"requested_id": REGION.read("id", req.path["id"])})
    return handlers.render_one(req, REGION, row)


def _update_region(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    _check_parent(c, caller, row["id"], changes.get("parent_region_id"))


def _delete_region(c: Connection, caller: Caller, row: Row) -> None:
    """Delete a region with the regions below it and their limits. Raises RegionInUse if one has endpoints."""
    keys = [row["id"]]
    while keys:
        if ENDPOINTS.any(c, {"region_id": keys}):
            raise RegionInUse(id=row["id"])
        remove_limits(c, {"region_id": keys})
        REGIONS.delete(c, {"id": keys})
        keys = [child["id"] for child in REGIONS.find(c, {"parent_region_id": keys}, lock=True)]


REGION = declare(
    "region",
    REGIONS,
    (
        Attribute("id", replace(_REGION_ID, min=0), set="create"),
        Attribute("description", Converted(SHORT_TEXT, str, ""), ""),
        Attribute("parent_region_id", Str(1, 255, null=True)),
    ),
    create=_create_region,
    update=_update_region,
    delete=_delete_region,
)


# -- endpoints ---------------------------------------------------------------------------------------------------


def _get_region_name(req: Request) -> Row:
    """Return the value of `region`, the older name of `region_id`. A region that is named this way is created."""
    body = req.body["endpoint"]
    return (
        {"region_id": body["region"], "creates_region": True}
        if body.get("region") and not body.get("region_id")
        else {}
    )


def _check_endpoint(c: Connection, values: Row) -> None:
    """Check the references and the URL of a new or changed endpoint. Raises UnknownReference or BadPlaceholder."""
    url = values.get("url", "")
    for match in _PLACEHOLDER.finditer(url):
        if match[1] not in (None, *_PLACEHOLDERS):
            raise BadPlaceholder(found=match[0])
    if stray := re.search(r"%|\$\(", _PLACEHOLDER.sub("_", url)):
        raise BadPlaceholder(found=f"a single {stray[0]}")
    if values.get("creates_region") and REGIONS.get(c, values["region_id"]) is None:
        REGIONS.insert(c, {"id": values["region_id"]})
    for noun, rows in (("service", SERVICES), ("region", REGIONS)):
        key = values.get(f"{noun}_id")
        if key is not None and rows.get(c, key, lock=True) is None:
            raise UnknownReference(noun=noun, id=key)


def _create_endpoint(c: Connection, caller: Caller, row: Row) -> None:
    _check_endpoint(c, row)
    ENDPOINT.insert(c, row)


ENDPOINT = declare(
    "endpoint",
    ENDPOINTS,
    (
        Attribute("service_id", Str(1, 64), REQUIRED),
        Attribute("interface", Enum(*INTERFACES), REQUIRED),
        Attribute("region_id", _REGION_ID),
        Attribute("region", _REGION_ID, column="", get=lambda row, req: row["region_id"]),
        Attribute("url", Str(1, 225, pattern=r"^[a-zA-Z0-9+.-]+:.+"), REQUIRED),
        ENABLED,
    ),
    create=_create_endpoint,
    update=lambda c, caller, row, changes: _check_endpoint(c, changes),
)
_SERVICES = build_crud_ops(SERVICE, build_query("type", "name"))
_ENDPOINTS = build_crud_ops(
    ENDPOINT, build_query("service_id", "region_id", interface=Enum(*INTERFACES)), given=_get_region_name
)
_REGION_QUERY = Query((Param("parent_region_id", Str(1, 255), many=True),), strict=True)
_REGIONS = build_crud_ops(REGION, _REGION_QUERY, Access(read=None), _get_requested_id)


def _check_extras(op: Op, when: When) -> Op:
    """Return an operation on endpoints that checks the types of the extra attributes `name` and `description`."""
    members = ENDPOINT.members(when, open=True, min=1).plus(Field("name", Str()), Field("description", Str(null=True)))
    return replace(op, body=wrap("endpoint", members))


OPS = (
    *_SERVICES.values(),
    *(_ENDPOINTS[name] for name in ("list", "show", "delete")),
    _check_extras(_ENDPOINTS["create"], "create"),
    _check_extras(_ENDPOINTS["update"], "update"),
    *_REGIONS.values(),
    replace(_REGIONS["create"], method="PUT", path="/v3/regions/{id}", handler=_put_region),
)
