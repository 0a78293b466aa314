"""API handlers for the inventories of a resource provider."""

from __future__ import annotations

from typing import Any

from kilonova.http.fields import Field, Int, Map, Obj, Raw
from kilonova.http.operation import Op
from kilonova.placement.api.headers_and_schemas import (
    CLASS_NAME_PATTERN,
    GENERATION,
    DatedResponse,
    find_latest,
    find_provider,
    get_provider_uuid,
)
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.errors import BadRequest, MethodNotAllowed, ObjectNotFound
from kilonova.placement.store import inventories, providers
from kilonova.placement.store.inventories import MAX_INT, Inventory, InventoryRecord

_AMOUNT, _COUNT = Int(1, MAX_INT, strict=True), Int(0, MAX_INT, strict=True)
_RATIO = Raw({"type": "number", "maximum": 3.40282e38})
_NAME = Raw({"type": "string", "pattern": CLASS_NAME_PATTERN, "maxLength": 255})
RECORD = Obj(
    Field("total", _AMOUNT, required=True),
    Field("reserved", _COUNT),
    Field("min_unit", _AMOUNT),
    Field("max_unit", _AMOUNT),
    Field("step_size", _AMOUNT),
    Field("allocation_ratio", _RATIO),
)
REPLACE_ONE = RECORD.plus(Field("resource_provider_generation", GENERATION, required=True))
ADD = RECORD.plus(Field("resource_class", _NAME, required=True), Field("resource_provider_generation", GENERATION))
REPLACE_ALL = Obj(
    Field("resource_provider_generation", GENERATION, required=True),
    Field(
        "inventories",
        Map(CLASS_NAME_PATTERN, RECORD.plus(Field("resource_provider_generation", GENERATION))),
        required=True,
    ),
)
FLAGS = {"all_reserved": "1.26"}


def _build_view(inventory: Inventory) -> dict[str, Any]:
    return {
        "total": inventory.total,
        "reserved": inventory.reserved,
        "min_unit": inventory.min_unit,
        "max_unit": inventory.max_unit,
        "step_size": inventory.step_size,
        "allocation_ratio": inventory.allocation_ratio,
    }


def parse_inventory(req: PlacementRequest, uuid: str, name: str, body: dict[str, Any]) -> Inventory:
    """Parse an inventory record from a request body.

    Raises BadRequest if `reserved` leaves no capacity; since 1.26, only if the capacity would be negative.
    """
    given = {key: body[key] for key in RECORD_KEYS if key in body}
    given["allocation_ratio"] = float(given.get("allocation_ratio", 1.0))
    inventory = Inventory(**given)
    capacity = inventory.capacity
    if capacity < 0 or (capacity == 0 and not req.flag("all_reserved")):
        raise BadRequest(
            f"Unable to {'create' if req.op.method == 'POST' else 'update'} inventory for resource provider "
            f"{uuid}: Invalid inventory for '{name}'. "
            f"The reserved value is greater than {'' if req.flag('all_reserved') else 'or equal to '}total."
        )
    return inventory


RECORD_KEYS = [field.name for field in RECORD.fields]


def _read_all(req: PlacementRequest) -> DatedResponse:
    with req.api.database.read() as connection:
        provider = providers.get_by_uuid(connection, get_provider_uuid(req))
        records = inventories.list_for_provider(connection, provider.id)
    body = {
        "inventories": {stored.class_name: _build_view(stored.inventory) for stored in records},
        "resource_provider_generation": provider.generation,
    }
    return DatedResponse(body, find_latest(stored.updated_at for stored in records))


def list_inventories(req: PlacementRequest) -> DatedResponse:
    """List the inventories of a resource provider."""
    return _read_all(req)


def replace_inventories(req: PlacementRequest) -> DatedResponse:
    """Replace the inventories of a resource provider."""
    requested = {
        name: parse_inventory(req, get_provider_uuid(req), name, body) for name, body in req.body["inventories"].items()
    }
    generation = req.api.writer.run(
        lambda tx: inventories.replace(tx, get_provider_uuid(req), req.body["resource_provider_generation"], requested)
    )
    body = {
        "inventories": {name: _build_view(inventory) for name, inventory in requested.items()},
        "resource_provider_generation": generation,
    }
    return DatedResponse(body)


def delete_inventories(req: PlacementRequest) -> None:
    """Delete the inventories of a resource provider; none may be in use."""
    req.api.writer.run(lambda tx: inventories.replace(tx, get_provider_uuid(req), None, {}))


def no_delete_yet(req: PlacementRequest) -> None:
    """Refuse DELETE with 405 before microversion 1.5, as OpenStack's Placement does."""
    raise MethodNotAllowed


def add_inventory(req: PlacementRequest) -> DatedResponse:
    """Add an inventory to a resource provider."""
    name = req.body["resource_class"]
    inventory = parse_inventory(req, get_provider_uuid(req), name, req.body)
    generation = req.api.writer.run(lambda tx: inventories.add(tx, get_provider_uuid(req), name, inventory))
    location = f"{req.base_url}/resource_providers/{get_provider_uuid(req)}/inventories/{name}"
    body = _build_view(inventory) | {"resource_provider_generation": generation}
    return DatedResponse(body, headers=(("Location", location),))


def show_inventory(req: PlacementRequest) -> DatedResponse:
    """Show an inventory of a resource provider."""
    name = req.path["resource_class"]
    with req.api.database.read() as connection:
        provider = providers.get_by_uuid(connection, get_provider_uuid(req))
        records = inventories.list_for_provider(connection, provider.id)
    stored: InventoryRecord | None = next((stored for stored in records if stored.class_name == name), None)
    if stored is None:
        raise ObjectNotFound(f"No inventory of class {name} for {provider.uuid}")
    return DatedResponse(
        _build_view(stored.inventory) | {"resource_provider_generation": provider.generation}, stored.updated_at
    )


def replace_inventory(req: PlacementRequest) -> DatedResponse:
    """Update an inventory of a resource provider."""
    name = req.path["resource_class"]
    inventory = parse_inventory(req, get_provider_uuid(req), name, req.body)
    generation = req.api.writer.run(
        lambda tx: inventories.change(
            tx, get_provider_uuid(req), req.body["resource_provider_generation"], name, inventory
        )
    )
    return DatedResponse(_build_view(inventory) | {"resource_provider_generation": generation})


def delete_inventory(req: PlacementRequest) -> None:
    """Delete an inventory of a resource provider; it must not be in use."""
    name = req.path["resource_class"]
    req.api.writer.run(lambda tx: inventories.remove(tx, get_provider_uuid(req), name))


_PATH = "/resource_providers/{uuid}/inventories"
_ONE = _PATH + "/{resource_class}"
_RULE = "placement:resource_providers:inventories:"

OPS = (
    Op("GET", _PATH, list_inventories, _RULE + "list"),
    Op("PUT", _PATH, replace_inventories, _RULE + "update", target=find_provider, policy_first=True, body=REPLACE_ALL,
       errors=(409,), flags=FLAGS),
    Op("POST", _PATH, add_inventory, _RULE + "create", target=find_provider, policy_first=True, body=ADD, ok=201,
       errors=(409,), flags=FLAGS),
    Op("DELETE", _PATH, no_delete_yet, _RULE + "delete", ok=204, errors=(405,), until="1.4"),
    Op("DELETE", _PATH, delete_inventories, _RULE + "delete", ok=204, errors=(409,), since="1.5"),
    Op("GET", _ONE, show_inventory, _RULE + "show"),
    Op("PUT", _ONE, replace_inventory, _RULE + "update", target=find_provider, policy_first=True, body=REPLACE_ONE,
       errors=(409,), flags=FLAGS),
    Op("DELETE", _ONE, delete_inventory, _RULE + "delete", ok=204, errors=(409,)),
)  # fmt: skip
