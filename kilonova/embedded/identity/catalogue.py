"""The service catalogue of tokens, and the APIs for its services, endpoints and regions."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

from kilonova.core.errors import Conflict, Forbidden, Invalid
from kilonova.embedded.database_access import Row, paginate
from kilonova.embedded.identity.api_conventions import ENABLED, build_crud_ops, check_unchanged, declare
from kilonova.embedded.identity.limits import UnknownReference, remove_limits
from kilonova.embedded.identity.model import Request, Token
from kilonova.embedded.identity.tables import ENDPOINTS, REGIONS, SERVICES
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller
from kilonova.http.fields import Converted, Enum, Str
from kilonova.sql.connection import Connection

INTERFACES = ("public", "internal", "admin")
_PLACEHOLDER = re.compile(r"[$%]\(([^)]*)\)s")
_PLACEHOLDERS = {"project_id": "project", "tenant_id": "project", "user_id": "user"}
"""The placeholders in endpoint URLs, and the part of the token whose id replaces each."""
_REGION_ID = Str(1, 255, pattern="^[^/]*$", null=True)
_DESCRIPTION = Attribute("description", Str(null=True), "")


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
        if values.keys() >= set(_PLACEHOLDER.findall(row["url"])):
            url = _PLACEHOLDER.sub(lambda match: values[match[1]], row["url"])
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
        Attribute("name", Converted(Str(0, 255, null=True), str, ""), ""),
        Attribute("type", Str(1, 255), REQUIRED),
        _DESCRIPTION,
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


def _update_region(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    check_unchanged(row, changes, "id")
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
        Attribute("id", _REGION_ID),
        _DESCRIPTION,
        Attribute("parent_region_id", Converted(Str(0, 255, null=True), lambda key: key or None)),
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
    for match in _PLACEHOLDER.finditer(values.get("url", "")):
        if match[1] not in _PLACEHOLDERS:
            raise BadPlaceholder(found=match[0])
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
        Attribute("url", Str(1, 1024, pattern=r"^[a-zA-Z0-9][a-zA-Z0-9+.-]*:.+"), REQUIRED),
        ENABLED,
    ),
    create=_create_endpoint,
    update=lambda c, caller, row, changes: _check_endpoint(c, changes),
)
OPS = (
    *build_crud_ops(SERVICE),
    *build_crud_ops(ENDPOINT, given=_get_region_name),
    *(
        replace(op, policy=None) if op.method == "GET" else op  # every user may read regions
        for op in build_crud_ops(REGION, lambda req: True, _get_requested_id)
    ),
)
