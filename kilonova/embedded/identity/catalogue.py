"""The service catalogue of tokens, and the read-only API for services, endpoints and regions."""

from __future__ import annotations

from typing import Any

from kilonova.embedded.database_access import paginate
from kilonova.embedded.identity.api_conventions import ANY_QUERY, declare
from kilonova.embedded.identity.model import Op, Token
from kilonova.embedded.identity.tables import ENDPOINTS, REGIONS, SERVICES
from kilonova.embedded.resource import handlers
from kilonova.embedded.resource.definition import Attribute
from kilonova.sql.connection import Connection


def _read_only_attributes(*names: str) -> tuple[Attribute, ...]:
    """Return read-only attributes with the given names; only bootstrap sets their values."""
    return tuple(Attribute(name) for name in names)


SERVICE = declare("service", SERVICES, _read_only_attributes("name", "type", "description", "enabled"))
ENDPOINT = declare(
    "endpoint", ENDPOINTS, _read_only_attributes("service_id", "interface", "region_id", "url", "enabled")
)
REGION = declare("region", REGIONS, _read_only_attributes("description", "parent_region_id"))


def build_catalogue(connection: Connection, token: Token) -> list[dict[str, Any]]:
    """Return the services with their endpoints, as tokens and `/v3/auth/catalog` show them."""
    endpoints: dict[str, list[dict[str, Any]]] = {}
    project_id = token.project["id"] if token.project else ""
    for row in paginate(ENDPOINTS.find(connection, {"enabled": True}), sort=(("id", "asc"),))[0]:
        url = row["url"].replace("$(project_id)s", project_id).replace("%(project_id)s", project_id)
        endpoint = {name: row[name] for name in ("id", "interface", "region_id")}
        endpoints.setdefault(row["service_id"], []).append(endpoint | {"region": row["region_id"], "url": url})
    services = paginate(SERVICES.find(connection, {"enabled": True}), sort=(("type", "asc"),))[0]
    return [
        {"id": row["id"], "type": row["type"], "name": row["name"], "endpoints": endpoints.get(row["id"], [])}
        for row in services
    ]


OPS = tuple(
    op
    for resource, policy in ((SERVICE, "read"), (ENDPOINT, "read"), (REGION, None))
    for op in (
        Op("GET", f"/v3/{resource.plural}", handlers.build_list_handler(resource), policy=policy, query=ANY_QUERY),
        Op("GET", f"/v3/{resource.plural}/{{id}}", handlers.build_show_handler(resource), policy=policy),
    )
)
