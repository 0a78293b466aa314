"""Validates the names of custom traits and custom resource classes in URL paths."""

from __future__ import annotations

from functools import cache

from kilonova.http.validate import Validator
from kilonova.placement.api.headers_and_schemas import CUSTOM_NAME
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.errors import BadRequest

TRAIT_RULE = (
    'The trait is invalid. A valid trait must be no longer than 255 characters, start with the prefix "CUSTOM_" '
    'and use following characters: "A"-"Z", "0"-"9" and "_"'
)


@cache
def _get_validator() -> Validator:
    return Validator(CUSTOM_NAME.schema(None))


def parse_custom_trait(req: PlacementRequest) -> str:
    """Return the custom trait name from the URL path. Raises BadRequest if it is invalid."""
    name = req.path["name"]
    if not _get_validator().is_valid(name):
        raise BadRequest(TRAIT_RULE)
    return name


def parse_custom_class(req: PlacementRequest) -> str:
    """Return the custom resource class name from the URL path. Raises BadRequest if it is invalid."""
    name = req.path["name"]
    if not _get_validator().is_valid(name):
        raise BadRequest(f"JSON does not validate: {_get_validator().find_best_error(name)[3]}")
    return name
