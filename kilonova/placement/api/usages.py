"""API handlers for the resource usage of a resource provider or a project."""

from __future__ import annotations

from typing import Any

from kilonova.http.fields import Param, Query, Str
from kilonova.http.operation import Op
from kilonova.placement.api.headers_and_schemas import DatedResponse, get_provider_uuid
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.errors import BadRequest
from kilonova.placement.policy import USAGES
from kilonova.placement.store import allocation_queries, providers
from kilonova.placement.store.allocation_queries import Usage

ALL = "all"

QUERY = Query(
    (
        Param("project_id", Str(1, 255), words="The project whose usage is shown; required."),
        Param("user_id", Str(1, 255), words="Only the usage of this user of the project."),
        Param(
            "consumer_type",
            Str(1, 255, pattern="^([A-Z0-9_]+|all|unknown)$"),
            since="1.38",
            words="One type of consumer; all for the sum of all, unknown for consumers without a type.",
        ),
    ),
    strict=True,
)


def provider_usages(req: PlacementRequest) -> DatedResponse:
    """Show the usage of a resource provider, by resource class."""
    with req.api.database.read() as connection:
        provider = providers.get_by_uuid(connection, get_provider_uuid(req))
        usages = allocation_queries.get_provider_usage(connection, provider.id)
    return DatedResponse({"resource_provider_generation": provider.generation, "usages": usages})


def get_project_target(req: PlacementRequest) -> dict[str, Any]:
    """Return the requested project as the policy target. Raises BadRequest if `project_id` is missing."""
    if "project_id" not in req.query:
        raise BadRequest("Invalid query string parameters: 'project_id' is a required property")
    return {"project_id": req.query["project_id"]}


def project_usages(req: PlacementRequest) -> DatedResponse:
    """Show the usage of a project or of one of its users, by resource class and, since 1.38, by consumer type."""
    with req.api.database.read() as connection:
        by_type = allocation_queries.get_project_usages(connection, req.query["project_id"], req.query.get("user_id"))
    if not req.flag("types"):
        return DatedResponse({"usages": allocation_queries.sum_usages(list(by_type.values())).resources})
    return DatedResponse(
        {"usages": {name: _build_view(usage) for name, usage in _filter_by_consumer_type(by_type, req).items()}}
    )


def _filter_by_consumer_type(by_type: dict[str, Usage], req: PlacementRequest) -> dict[str, Usage]:
    consumer_type = req.query.get("consumer_type")
    if consumer_type == ALL:
        return {ALL: allocation_queries.sum_usages(list(by_type.values()))} if by_type else {}
    return (
        by_type if consumer_type is None else {name: usage for name, usage in by_type.items() if name == consumer_type}
    )


def _build_view(usage: Usage) -> dict[str, int]:
    return {"consumer_count": usage.consumers, **usage.resources}


OPS = (
    Op("GET", "/resource_providers/{uuid}/usages", provider_usages, "placement:resource_providers:usages"),
    Op(
        "GET",
        "/usages",
        project_usages,
        USAGES,
        target=get_project_target,
        query=QUERY,
        since="1.9",
        flags={"types": "1.38"},
    ),
)
