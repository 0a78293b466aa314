"""API handlers for the aggregates of a resource provider. Since 1.19 they use the provider's generation."""

from __future__ import annotations

from typing import Any

from kilonova.http.fields import UUID, Arr, Field, Obj, Type
from kilonova.http.operation import Op
from kilonova.http.versions import Since
from kilonova.placement.api.headers_and_schemas import GENERATION, DatedResponse, find_provider, get_provider_uuid
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.store import aggregates, providers

_LIST = Arr(UUID, unique=True)
REPLACE: Since[Type | None] = Since(
    _LIST,
    (
        "1.19",
        Obj(
            Field("aggregates", _LIST, required=True), Field("resource_provider_generation", GENERATION, required=True)
        ),
    ),
)
FLAGS = {"generations": "1.19"}


def _build_view(req: PlacementRequest, uuids: list[str], generation: int) -> dict[str, Any]:
    body: dict[str, Any] = {"aggregates": uuids}
    return body | {"resource_provider_generation": generation} if req.flag("generations") else body


def list_aggregates(req: PlacementRequest) -> DatedResponse:
    """List the aggregates of a resource provider."""
    with req.api.database.read() as connection:
        provider = providers.get_by_uuid(connection, get_provider_uuid(req))
        uuids = aggregates.list_for_provider(connection, provider.id)
    return DatedResponse(_build_view(req, uuids, provider.generation))


def replace_aggregates(req: PlacementRequest) -> DatedResponse:
    """Set the aggregates of a resource provider."""
    compare = req.flag("generations")
    given = req.body["aggregates"] if compare else req.body
    requested = list(dict.fromkeys(aggregates.to_stored_uuid(uuid) for uuid in given))
    expected = req.body["resource_provider_generation"] if compare else None
    generation = req.api.writer.run(
        lambda tx: aggregates.replace(tx, get_provider_uuid(req), requested, compare=compare, generation=expected)
    )
    return DatedResponse(_build_view(req, requested, generation))


_PATH = "/resource_providers/{uuid}/aggregates"
_RULE = "placement:resource_providers:aggregates:"

OPS = (
    Op("GET", _PATH, list_aggregates, _RULE + "list", since="1.1", flags=FLAGS),
    Op(
        "PUT",
        _PATH,
        replace_aggregates,
        _RULE + "update",
        target=find_provider,
        policy_first=True,
        body=REPLACE,
        errors=(409,),
        since="1.1",
        flags=FLAGS,
    ),
)
