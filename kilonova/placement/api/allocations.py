"""API handlers for allocations: of one consumer, of several consumers at once, and of a resource provider."""

from __future__ import annotations

from functools import partial
from typing import Any

from kilonova.core import ids
from kilonova.http.fields import Arr, Field, Int, Map, Obj, Raw, Type
from kilonova.http.operation import Op
from kilonova.http.versions import Since
from kilonova.placement.api.headers_and_schemas import (
    CLASS_NAME_PATTERN,
    END,
    GENERATION,
    NAME,
    UUID_PATTERN,
    DatedResponse,
    find_latest,
    get_provider_uuid,
    lower_uuid_keys,
    text,
)
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.errors import BadRequest
from kilonova.placement.store import allocation_queries, claims, providers
from kilonova.placement.store.allocation_queries import Consumer
from kilonova.placement.store.claims import Claim
from kilonova.placement.store.inventories import MAX_INT
from kilonova.placement.store.name_tables import NameTables
from kilonova.placement.store.snapshot_cache import PlacementView, SnapshotCache

_RESOURCES = Map(CLASS_NAME_PATTERN, Int(1, MAX_INT, strict=True), min=1)
_UUID = Raw({"type": "string", "pattern": UUID_PATTERN})
_OWNER = text(255)
_CONSUMER_GENERATION = Raw({"type": ["integer", "null"]})
_MAPPINGS = Map("^([a-zA-Z0-9_-]{1,64})?" + END, Arr(_UUID, 1), min=1)


def _build_by_provider_schema(min_size: int | None) -> Type:
    """Return the schema of allocations keyed by provider (since 1.12). `generation` is accepted and ignored."""
    return Map(
        UUID_PATTERN, Obj(Field("resources", _RESOURCES, required=True), Field("generation", GENERATION)), min_size
    )


def _build_body_schema(allocations: Type) -> Obj:
    return Obj(
        Field("allocations", allocations, required=True),
        Field("project_id", _OWNER, required=True, since="1.8"),
        Field("user_id", _OWNER, required=True, since="1.8"),
        Field("consumer_generation", _CONSUMER_GENERATION, required=True, since="1.28"),
        Field("mappings", _MAPPINGS, since="1.34"),
        Field("consumer_type", NAME, required=True, since="1.38"),
    )


_LIST_FORM = Arr(
    Obj(
        Field("resource_provider", Obj(Field("uuid", _UUID, required=True)), required=True),
        Field("resources", _RESOURCES, required=True),
    ),
    1,
)
REPLACE: Since[Type | None] = Since(
    _build_body_schema(_LIST_FORM),
    ("1.12", _build_body_schema(_build_by_provider_schema(1))),
    ("1.28", _build_body_schema(_build_by_provider_schema(None))),
)
CONSUMER = _build_body_schema(_build_by_provider_schema(None))
REPLACE_MANY = Map(UUID_PATTERN, CONSUMER, min=1)
FLAGS = {"by_provider": "1.12", "owners": "1.12", "generations": "1.28", "types": "1.38"}


def parse_claim(req: PlacementRequest, consumer: str, body: dict[str, Any]) -> Claim:
    """Parse one consumer's allocations from a request body that matches the schema CONSUMER or REPLACE."""
    given = body["allocations"]
    if isinstance(given, list):
        amounts = {entry["resource_provider"]["uuid"].lower(): entry["resources"] for entry in given}
    else:
        amounts = {uuid: entry["resources"] for uuid, entry in lower_uuid_keys(given).items()}
    return Claim(
        consumer,
        amounts,
        body.get("project_id"),
        body.get("user_id"),
        body.get("consumer_type"),
        req.flag("generations"),
        body.get("consumer_generation"),
    )


def _write(req: PlacementRequest, requested: list[Claim]) -> None:
    snapshots: SnapshotCache = req.api.snapshots
    names, known = snapshots.run(partial(_look_up_ids, requested), latest=True)
    claims.write(req.api.writer, names, requested, known=known, incomplete=req.api.settings.incomplete)


def _look_up_ids(requested: list[Claim], view: PlacementView) -> tuple[NameTables, dict[str, int]]:
    """Look up database ids for the requested allocations in the in-memory copy of Placement's data (`view`).

    Returns the tables that map names to ids, and the ids of those requested providers that the copy contains.
    """
    snapshot = view.snapshot
    return view.names, {
        uuid: info.id
        for claim in requested
        for uuid in claim.amounts
        if (row := snapshot.row_of_uuid.get(uuid)) is not None and (info := snapshot.info[row]) is not None
    }


def replace_allocations(req: PlacementRequest) -> None:
    """Replace the allocations of a consumer."""
    consumer = req.path["consumer"]
    if not ids.is_uuid_like(consumer):
        raise BadRequest(f"Malformed consumer_uuid: {consumer}")
    _write(req, [parse_claim(req, ids.canonical_uuid(consumer), req.body)])


def replace_many(req: PlacementRequest) -> None:
    """Replace the allocations of several consumers atomically."""
    _write(req, [parse_claim(req, consumer, body) for consumer, body in lower_uuid_keys(req.body).items()])


def _get_consumer_uuid(req: PlacementRequest) -> str:
    """Return the consumer id from the URL path, canonicalised if it is a UUID; other text matches no consumer."""
    consumer = req.path["consumer"]
    return ids.canonical_uuid(consumer) if ids.is_uuid_like(consumer) else consumer


def show_allocations(req: PlacementRequest) -> DatedResponse:
    """Show the allocations of a consumer; they are empty for an unknown one."""
    uuid = _get_consumer_uuid(req)
    with req.api.database.read() as connection:
        consumer = allocation_queries.get_consumer(connection, uuid)
    if consumer is None:
        return DatedResponse({"allocations": {}})
    return DatedResponse(_build_view(consumer, req), consumer.updated_at)


def _build_view(consumer: Consumer, req: PlacementRequest) -> dict[str, Any]:
    body: dict[str, Any] = {
        "allocations": {
            allocation.uuid: {"resources": allocation.resources, "generation": allocation.generation}
            for allocation in consumer.allocations
        }
    }
    if req.flag("owners"):
        body |= {"project_id": consumer.project_id, "user_id": consumer.user_id}
    if req.flag("generations"):
        body["consumer_generation"] = consumer.generation
    if req.flag("types"):
        body["consumer_type"] = consumer.consumer_type
    return body


def delete_allocations(req: PlacementRequest) -> None:
    """Delete the allocations of a consumer."""
    claims.release(req.api.writer, _get_consumer_uuid(req))


def provider_allocations(req: PlacementRequest) -> DatedResponse:
    """List the allocations from a resource provider, by consumer."""
    with req.api.database.read() as connection:
        provider = providers.get_by_uuid(connection, get_provider_uuid(req))
        by_consumer = allocation_queries.list_for_provider(connection, provider.id)
    with_generation = req.flag("generations")
    allocations = {
        allocation.consumer: {"resources": allocation.resources}
        | ({"consumer_generation": allocation.generation} if with_generation else {})
        for allocation in by_consumer
    }
    body = {"allocations": allocations, "resource_provider_generation": provider.generation}
    return DatedResponse(body, find_latest(allocation.updated_at for allocation in by_consumer))


_ONE = "/allocations/{consumer}"
_RULE = "placement:allocations:"

OPS = (
    Op("POST", "/allocations", replace_many, _RULE + "manage", body=REPLACE_MANY, ok=204, errors=(409,), since="1.13",
       flags=FLAGS),
    Op("GET", _ONE, show_allocations, _RULE + "list", flags=FLAGS),
    Op("PUT", _ONE, replace_allocations, _RULE + "update", body=REPLACE, ok=204, errors=(409,), flags=FLAGS),
    Op("DELETE", _ONE, delete_allocations, _RULE + "delete", ok=204),
    Op("GET", "/resource_providers/{uuid}/allocations", provider_allocations,
       "placement:resource_providers:allocations:list", flags=FLAGS),
)  # fmt: skip
