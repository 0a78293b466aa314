"""Requests to Placement, for the table of roles."""

from __future__ import annotations

from kilonova.placement.versions import VERSIONS
from tests.contract.roles.examples import Examples, ResourceRecipe

_PROVIDER = "/resource_providers/<provider>"
_GENERATION = {"resource_provider_generation": 0}
_CLAIM = {
    "allocations": {"<host>": {"resources": {"VCPU": 1}}}, "project_id": "<project>", "user_id": "<user>",
    "consumer_generation": None, "consumer_type": "INSTANCE",
}  # fmt: skip
_ALLOCATED = "11111111-2222-3333-4444-555555555555"

THINGS = {
    "provider": ResourceRecipe("/resource_providers", {"name": "<new>"}, "uuid", by="admin"),
    "host": ResourceRecipe(
        "/resource_providers?name=sim-0001", None, "resource_providers.0.uuid", by="admin", method="GET"
    ),
    "stock": ResourceRecipe(f"{_PROVIDER}/inventories", {"resource_class": "VCPU", "total": 1}, "=VCPU", by="admin"),
    "trait": ResourceRecipe("/traits/CUSTOM_RED", None, "=CUSTOM_RED", by="admin", method="PUT"),
    "class": ResourceRecipe("/resource_classes/CUSTOM_RED", None, "=CUSTOM_RED", by="admin", method="PUT"),
    "consumer": ResourceRecipe(f"/allocations/{_ALLOCATED}", _CLAIM, f"={_ALLOCATED}", by="admin", method="PUT"),
}
PATHS = {
    "/resource_providers/{uuid}": _PROVIDER,
    "/resource_providers/{uuid}/inventories/{resource_class}": f"{_PROVIDER}/inventories/<stock>",
    "/traits/{name}": "/traits/<trait>",
    "/resource_classes/{name}": "/resource_classes/<class>",
    "/allocations/{consumer}": "/allocations/<consumer>",
    "PUT /allocations/{consumer}": "/allocations/<new uuid>",
    "GET /usages": "/usages?project_id=<project>",
    "GET /allocation_candidates": "/allocation_candidates?resources=VCPU:1",
}
BODIES = {
    "POST /resource_providers": {"name": "<new>"},
    "PUT /resource_providers/{uuid}": {"name": "<new>"},
    "PUT /resource_providers/{uuid}/inventories": {"inventories": {}} | _GENERATION,
    "POST /resource_providers/{uuid}/inventories": {"resource_class": "MEMORY_MB", "total": 1},
    "PUT /resource_providers/{uuid}/inventories/{resource_class}": {"total": 2} | _GENERATION,
    "PUT /resource_providers/{uuid}/traits": {"traits": []} | _GENERATION,
    "PUT /resource_providers/{uuid}/aggregates": {"aggregates": []} | _GENERATION,
    "POST /resource_classes": {"name": "CUSTOM_BLUE"},
    "POST /allocations": {"<new uuid>": _CLAIM},
    "PUT /allocations/{consumer}": _CLAIM,
    "POST /reshaper": {"inventories": {"<provider>": {"inventories": {}} | _GENERATION}, "allocations": {}},
}
_ONCE = (
    "PUT /resource_providers/{uuid}/inventories", "POST /resource_providers/{uuid}/inventories",
    "PUT /resource_providers/{uuid}/inventories/{resource_class}", "PUT /resource_providers/{uuid}/traits",
    "PUT /resource_providers/{uuid}/aggregates", "POST /resource_classes", "POST /reshaper",
)  # fmt: skip

EXAMPLES = Examples("/placement", THINGS, PATHS, BODIES, dict.fromkeys(_ONCE, 409), versions=VERSIONS)
