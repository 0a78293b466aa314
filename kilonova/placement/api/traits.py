"""API handlers for traits and for the traits of a resource provider."""

from __future__ import annotations

from kilonova.core import clock
from kilonova.http.fields import Arr, Field, Obj, Param, Query
from kilonova.http.operation import Op
from kilonova.placement.api.custom_names import parse_custom_trait
from kilonova.placement.api.headers_and_schemas import GENERATION, NAME, DatedResponse, find_latest, get_provider_uuid
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.errors import BadRequest
from kilonova.placement.store import providers, traits
from kilonova.placement.store.name_tables import NameTables

LIST = Query(
    (
        Param("name", words="in:A,B selects traits by name, startswith:CUSTOM_ by prefix."),
        Param("associated", words="true for traits that some provider has, false for those that none has."),
    ),
    strict=True,
)
REPLACE = Obj(
    Field("traits", Arr(NAME, unique=True), required=True),
    Field("resource_provider_generation", GENERATION, required=True),
)


def list_traits(req: PlacementRequest) -> DatedResponse:
    """List the standard and custom traits."""
    names: NameTables = req.api.snapshots.get_current().names
    trait_names = [name for name in names.trait_ids if _matches(name, req.query.get("name"))]
    if "associated" in req.query:
        if req.query["associated"].lower() not in ("true", "false"):
            raise BadRequest('The query parameter "associated" only accepts "true" or "false"')
        with req.api.database.read() as connection:
            used = traits.list_associated(connection)
        trait_names = [name for name in trait_names if (name in used) == (req.query["associated"].lower() == "true")]
    return DatedResponse({"traits": trait_names}, find_latest(names.trait_updated_at[name] for name in trait_names))


def _matches(name: str, name_filter: str | None) -> bool:
    if name_filter is None:
        return True
    if name_filter.startswith("startswith:"):
        return name.startswith(name_filter.removeprefix("startswith:"))
    if name_filter.startswith("in:"):
        return name in name_filter.removeprefix("in:").split(",")
    raise BadRequest(
        "Badly formatted name parameter. Expected name query string parameter in form: "
        f'?name=[in|startswith]:[name1,name2|prefix]. Got: "{name_filter}"'
    )


def show_trait(req: PlacementRequest) -> DatedResponse:
    """Check that a trait exists."""
    return DatedResponse(None, traits.get_updated_at(req.api.snapshots.get_current().names, req.path["name"]))


def create_trait(req: PlacementRequest) -> DatedResponse:
    """Create a custom trait. Responds with 201, or with 204 if it already exists."""
    name = parse_custom_trait(req)
    created = req.api.writer.run(lambda tx: traits.create(tx, name))
    location = (("Location", f"{req.base_url}/traits/{name}"),)
    return DatedResponse(None, clock.utcnow(), 201 if created else 204, location)


def delete_trait(req: PlacementRequest) -> None:
    """Delete a custom trait; no provider may have it."""
    req.api.writer.run(lambda tx: traits.delete(tx, req.path["name"]))


def provider_traits(req: PlacementRequest) -> DatedResponse:
    """List the traits of a resource provider."""
    with req.api.database.read() as connection:
        provider = providers.get_by_uuid(connection, get_provider_uuid(req))
        trait_names = traits.list_for_provider(connection, provider.id)
    return DatedResponse(
        {"traits": trait_names, "resource_provider_generation": provider.generation}, provider.updated_at
    )


def replace_provider_traits(req: PlacementRequest) -> DatedResponse:
    """Set the traits of a resource provider."""
    requested: list[str] = req.body["traits"]
    generation, trait_names = req.api.writer.run(
        lambda tx: traits.replace(tx, get_provider_uuid(req), req.body["resource_provider_generation"], requested)
    )
    return DatedResponse({"traits": trait_names, "resource_provider_generation": generation})


def delete_provider_traits(req: PlacementRequest) -> None:
    """Remove all traits from a resource provider."""
    req.api.writer.run(lambda tx: traits.replace(tx, get_provider_uuid(req), None, ()))


_PROVIDER_TRAITS = "/resource_providers/{uuid}/traits"

OPS = (
    Op("GET", "/traits", list_traits, "placement:traits:list", query=LIST, since="1.6"),
    Op("GET", "/traits/{name}", show_trait, "placement:traits:show", ok=204, since="1.6"),
    Op("PUT", "/traits/{name}", create_trait, "placement:traits:update", ok=201, errors=(204,), since="1.6"),
    Op("DELETE", "/traits/{name}", delete_trait, "placement:traits:delete", ok=204, errors=(409,), since="1.6"),
    Op("GET", _PROVIDER_TRAITS, provider_traits, "placement:resource_providers:traits:list", since="1.6"),
    Op("PUT", _PROVIDER_TRAITS, replace_provider_traits, "placement:resource_providers:traits:update", body=REPLACE,
       errors=(409,), since="1.6"),
    Op("DELETE", _PROVIDER_TRAITS, delete_provider_traits, "placement:resource_providers:traits:delete", ok=204,
       errors=(409,), since="1.6"),
)  # fmt: skip
