"""API handlers for resource providers."""

from __future__ import annotations

from typing import Any

from kilonova.core import ids
from kilonova.http.fields import UUID, Field, Obj, Param, Query, nullable
from kilonova.http.operation import Op
from kilonova.http.versions import NamesSince, Since
from kilonova.http.views import Out, View
from kilonova.placement.api import provider_filters
from kilonova.placement.api.headers_and_schemas import (
    DatedResponse,
    find_latest,
    find_provider,
    get_provider_uuid,
    text,
)
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.store import providers
from kilonova.placement.store.providers import Provider

NAME = text(200)
CREATE = Obj(
    Field("name", NAME, required=True),
    Field("uuid", UUID),
    Field("parent_provider_uuid", nullable(UUID), since="1.14"),
)
UPDATE = Obj(Field("name", NAME, required=True), Field("parent_provider_uuid", nullable(UUID), since="1.14"))
LIST = Query(
    (
        Param("name", words="Only the provider with this name."),
        Param("uuid", UUID, words="Only the provider with this UUID."),
        Param("member_of", many=True, since="1.3", words=provider_filters.MEMBER_OF),
        Param("resources", since="1.4", words="Amounts that must be available: VCPU:2,MEMORY_MB:512."),
        Param("in_tree", UUID, since="1.14", words="A provider UUID; only its tree is listed."),
        Param("required", many=True, since="1.18", words=provider_filters.REQUIRED),
    ),
    strict=True,
)
FLAGS = provider_filters.FLAGS

_LINK_RELS = NamesSince({
    "inventories": "1.0", "usages": "1.0", "aggregates": "1.1", "traits": "1.6", "allocations": "1.11",
})  # fmt: skip
"""The links of a provider besides `self`, with the microversion of each."""


def _build_links(provider: Provider, req: PlacementRequest) -> list[dict[str, str]]:
    href = f"{req.environ.get('SCRIPT_NAME', '')}/resource_providers/{provider.uuid}"
    parts = [{"rel": name, "href": f"{href}/{name}"} for name in _LINK_RELS.at(req.version)]
    return [{"rel": "self", "href": href}, *parts]


VIEW = View(
    "resource_provider",
    Out("uuid", lambda provider, req: provider.uuid),
    Out("name", lambda provider, req: provider.name),
    Out("generation", lambda provider, req: provider.generation),
    Out("links", _build_links),
    Out("parent_provider_uuid", lambda provider, req: provider.parent_uuid, since="1.14"),
    Out("root_provider_uuid", lambda provider, req: provider.root_uuid, since="1.14"),
)


def list_providers(req: PlacementRequest) -> DatedResponse:
    """List the resource providers that match all filters."""
    matches = provider_filters.find_providers(req)
    return DatedResponse(
        {"resource_providers": VIEW.render_list(matches, req)}, find_latest(provider.updated_at for provider in matches)
    )


def create_provider(req: PlacementRequest) -> DatedResponse:
    """Create a resource provider. Responds with 201 and no body before 1.20, and 200 with the provider since."""
    uuid = ids.canonical_uuid(req.body["uuid"]) if "uuid" in req.body else ids.new_uuid()
    parent = _canonicalise_uuid(req.body.get("parent_provider_uuid"))
    provider = req.api.writer.run(lambda tx: providers.create(tx, uuid, req.body["name"], parent))
    headers = (("Location", f"{req.base_url}/resource_providers/{uuid}"),)
    body = VIEW.render(provider, req) if req.flag("answers_provider") else None
    return DatedResponse(body, provider.updated_at, headers=headers)


def show_provider(req: PlacementRequest) -> DatedResponse:
    """Show a resource provider."""
    with req.api.database.read() as connection:
        provider = providers.get_by_uuid(connection, get_provider_uuid(req))
    return DatedResponse(VIEW.render(provider, req), provider.updated_at)


def update_provider(req: PlacementRequest) -> DatedResponse:
    """Rename a resource provider, or change its parent."""
    parent = (_canonicalise_uuid(req.body["parent_provider_uuid"]),) if "parent_provider_uuid" in req.body else None
    changed = req.api.writer.run(
        lambda tx: providers.update(
            tx, get_provider_uuid(req), req.body["name"], parent=parent, reparenting=req.flag("reparenting")
        )
    )
    return DatedResponse(VIEW.render(changed, req), changed.updated_at)


def delete_provider(req: PlacementRequest) -> None:
    """Delete a resource provider with its inventories; it must not have allocations or children."""
    req.api.writer.run(lambda tx: providers.delete(tx, get_provider_uuid(req)))


def _canonicalise_uuid(uuid: Any) -> str | None:
    return None if uuid is None else ids.canonical_uuid(uuid)


OPS = (
    Op("GET", "/resource_providers", list_providers, "placement:resource_providers:list", query=LIST, flags=FLAGS),
    Op("POST", "/resource_providers", create_provider, "placement:resource_providers:create", body=CREATE,
       ok=Since(201, ("1.20", 200)), errors=(409,), flags={"answers_provider": "1.20"}),
    Op("GET", "/resource_providers/{uuid}", show_provider, "placement:resource_providers:show"),
    Op("PUT", "/resource_providers/{uuid}", update_provider, "placement:resource_providers:update",
       target=find_provider, policy_first=True, body=UPDATE, errors=(409,), flags={"reparenting": "1.37"}),
    Op("DELETE", "/resource_providers/{uuid}", delete_provider, "placement:resource_providers:delete", ok=204,
       errors=(409,)),
)  # fmt: skip
