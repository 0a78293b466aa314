"""The handler of POST /reshaper, which replaces inventories and allocations atomically."""

from __future__ import annotations

from kilonova.http.fields import Field, Map, Obj
from kilonova.http.operation import Op
from kilonova.placement.api import allocations, inventories
from kilonova.placement.api.headers_and_schemas import CLASS_NAME_PATTERN, GENERATION, UUID_PATTERN, lower_uuid_keys
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.policy import RESHAPE
from kilonova.placement.store import reshape
from kilonova.placement.store.reshape import NewInventories

BODY = Obj(
    Field(
        "inventories",
        Map(
            UUID_PATTERN,
            Obj(
                Field("resource_provider_generation", GENERATION, required=True),
                Field("inventories", Map(CLASS_NAME_PATTERN, inventories.RECORD), required=True),
            ),
            1,
        ),
        required=True,
    ),
    Field("allocations", Map(UUID_PATTERN, allocations.CONSUMER), required=True),
)
FLAGS = inventories.FLAGS | allocations.FLAGS


def reshape_providers(req: PlacementRequest) -> None:
    """Replace the inventories of resource providers and the allocations of consumers atomically."""
    new_inventories = {
        uuid: NewInventories(
            body["resource_provider_generation"],
            {
                name: inventories.parse_inventory(req, uuid, name, record)
                for name, record in body["inventories"].items()
            },
        )
        for uuid, body in lower_uuid_keys(req.body["inventories"]).items()
    }
    new_claims = [
        allocations.parse_claim(req, consumer, body)
        for consumer, body in lower_uuid_keys(req.body["allocations"]).items()
    ]
    names = req.api.snapshots.get_current().names
    reshape.reshape(req.api.writer, names, new_inventories, new_claims, req.api.settings.incomplete)


OPS = (
    Op("POST", "/reshaper", reshape_providers, RESHAPE, body=BODY, ok=204, errors=(409,), since="1.30", flags=FLAGS),
)
