"""An addition to OpenStack's API: one request that creates many root providers with their inventories and traits."""

from __future__ import annotations

from typing import Final

from kilonova.core import ids
from kilonova.http.fields import UUID, Arr, Field, Map, Obj
from kilonova.http.operation import Op
from kilonova.placement.api import inventories, resource_providers
from kilonova.placement.api.headers_and_schemas import CLASS_NAME_PATTERN, NAME, add_standard_headers
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.store import inventories as stored_inventories
from kilonova.placement.store import providers
from kilonova.placement.store import traits as stored_traits
from kilonova.placement.store.transactions import Transaction

_MAX_PROVIDERS: Final = 100
_RULE: Final = "placement:resource_providers:"
_FURTHER_RULES: Final = (_RULE + "inventories:update", _RULE + "traits:update")
_PROVIDER: Final = Obj(
    Field("uuid", UUID, required=True),
    Field("name", resource_providers.NAME, required=True),
    Field("inventories", Map(CLASS_NAME_PATTERN, inventories.RECORD), required=True),
    Field("traits", Arr(NAME, unique=True), required=True),
)


def create_providers(req: PlacementRequest) -> None:
    """Create resource providers with their inventories and traits: all of them, or none."""
    for rule in _FURTHER_RULES:
        req.authorize(rule)
    parsed = []
    for body in req.body["resource_providers"]:
        uuid = ids.canonical_uuid(body["uuid"])
        records = {name: inventories.parse_inventory(req, uuid, name, row) for name, row in body["inventories"].items()}
        parsed.append((uuid, body["name"], records, body["traits"]))

    def create(transaction: Transaction) -> None:
        for uuid, name, records, trait_names in parsed:
            providers.create(transaction, uuid, name, None)
            stored_inventories.replace(transaction, uuid, None, records)
            stored_traits.replace(transaction, uuid, None, trait_names)

    req.api.writer.run(create)


OP: Final = add_standard_headers(
    Op(
        "POST",
        "/kilonova/resource_providers",
        create_providers,
        _RULE + "create",
        also=_FURTHER_RULES,
        body=Obj(Field("resource_providers", Arr(_PROVIDER, 1, _MAX_PROVIDERS), required=True)),
        ok=204,
        errors=(409,),
        since="1.26",
        flags=inventories.FLAGS,
    )
)
