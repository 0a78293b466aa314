"""Parses the values of the query parameters resources, required, member_of and in_tree."""

from __future__ import annotations

import re
from collections.abc import Sequence

from kilonova.core import ids
from kilonova.placement.errors import BadRequest, ContradictingTraits
from kilonova.placement.store import aggregates
from kilonova.placement.store.name_tables import NameTables

_INTEGER = re.compile(r"\A-?[0-9]{1,18}\Z")

ROOT_REQUIRED = "root_required"
"""This parameter supports no alternatives (`in:`) in any microversion."""

Traits = tuple[tuple[frozenset[int], ...], frozenset[int]]
"""(sets of traits, one of each set being required; forbidden traits)."""

Aggregates = tuple[tuple[frozenset[str], ...], frozenset[str]]
"""(sets of aggregates, membership in one of each set being required; forbidden aggregates)."""


def parse_resources(text: str, names: NameTables, key: str = "resources") -> tuple[tuple[int, int], ...]:
    """Parse `VCPU:2,MEMORY_MB:512` to (class id, amount) pairs."""
    hint = _format_parameter_hint(key, "resources")
    amounts: dict[int, int] = {}
    for part in text.split(","):
        name, colon, amount = (piece.strip() for piece in part.partition(":"))
        if not colon or not name:
            raise BadRequest(
                "Badly formed resources parameter. Expected resources query string parameter in form: "
                f"?resources=VCPU:2,MEMORY_MB:1024. Got: {part.strip() if text.strip() else 'empty string'}.{hint}"
            )
        if not _INTEGER.match(amount):
            raise BadRequest(f"Requested resource {name} expected positive integer amount. Got: {amount}.{hint}")
        if int(amount) < 1:
            raise BadRequest(f"Requested resource {name} requires amount >= 1. Got: {amount}.{hint}")
        if name not in names.class_ids:
            raise BadRequest(f"Invalid resource class in resources parameter: No such resource class {name}.{hint}")
        amounts[names.class_ids[name]] = int(amount)
    return tuple(amounts.items())


def parse_required(
    values: Sequence[str], names: NameTables, *, allow_forbidden: bool, any_of: bool, key: str = "required"
) -> Traits:
    """Parse the values of a `required` parameter.

    allow_forbidden: accept `!TRAIT` (1.22).
    any_of: accept `in:A,B`, and use all values instead of only the last (1.39).
    """
    sets: list[frozenset[int]] = []
    forbidden: set[int] = set()
    for value in values if any_of else values[-1:]:
        if value.startswith("in:") and not any_of and key != ROOT_REQUIRED:
            form = "The format 'in:HW_CPU_X86_VMX,CUSTOM_MAGIC' only supported since microversion 1.39."
            raise BadRequest(f"{form} The parameter is {key}.")
        if value.startswith("in:") and key != ROOT_REQUIRED:
            sets.append(frozenset(_parse_any_traits(value.removeprefix("in:"), value, names, key, allow_forbidden)))
            continue
        trait_names, forbidden_names = _split_traits(value, key, allow_forbidden)
        sets.extend(frozenset((id_,)) for id_ in _look_up_trait_ids(trait_names, names, key))
        forbidden.update(_look_up_trait_ids(forbidden_names, names, key))
    contradictions = [trait_set for trait_set in sets if trait_set <= forbidden]
    if contradictions:
        shown = sorted(names.trait_names[id_] for trait_set in contradictions for id_ in trait_set)
        raise ContradictingTraits(f"Conflicting required and forbidden traits found in {key}: {', '.join(shown)}")
    return tuple(dict.fromkeys(sets)), frozenset(forbidden)


def _format_parameter_hint(key: str, unsuffixed: str) -> str:
    """Return a sentence that names a suffixed parameter, for error messages; empty if it has no suffix."""
    return "" if key == unsuffixed else f" The parameter is {key}."


def _parse_any_traits(listed: str, value: str, names: NameTables, key: str, allow_forbidden: bool) -> list[int]:
    if "!" in listed:
        raise _build_traits_error(key, value, allow_forbidden)
    trait_names, _ = _split_traits(listed, key, allow_forbidden)
    return _look_up_trait_ids(trait_names, names, key)


def _split_traits(value: str, key: str, allow_forbidden: bool) -> tuple[list[str], list[str]]:
    """Split `A,!B` into required and forbidden names."""
    trait_names: list[str] = []
    forbidden_names: list[str] = []
    for part in (piece.strip() for piece in value.split(",")):
        name = part.removeprefix("!") if allow_forbidden else part
        if not name or "!" in name or ":" in name:
            raise _build_traits_error(key, value, allow_forbidden)
        (forbidden_names if name != part else trait_names).append(name)
    return trait_names, forbidden_names


def _build_traits_error(key: str, value: str, allow_forbidden: bool) -> BadRequest:
    form = "HW_CPU_X86_VMX,!CUSTOM_MAGIC" if allow_forbidden else "HW_CPU_X86_VMX,CUSTOM_MAGIC"
    return BadRequest(
        f"Invalid query string parameters: Expected '{key}' parameter value of the form: {form}. Got: {value}"
    )


def _look_up_trait_ids(trait_names: Sequence[str], names: NameTables, key: str) -> list[int]:
    unknown = sorted(name for name in trait_names if name not in names.trait_ids)
    if unknown:
        raise BadRequest(f"No such trait(s): {', '.join(unknown)}.{_format_parameter_hint(key, 'required')}")
    return [names.trait_ids[name] for name in trait_names]


def parse_member_of(
    values: Sequence[str], *, allow_forbidden: bool, allow_repeated: bool, key: str = "member_of"
) -> Aggregates:
    """Parse the values of a `member_of` parameter.

    allow_forbidden: accept `!UUID` (1.32).
    allow_repeated: accept more than one value (1.24).
    """
    sets: list[frozenset[str]] = []
    forbidden: set[str] = set()
    if len(values) > 1 and not allow_repeated:
        raise BadRequest(f"Multiple {key} parameters are not supported")
    for value in (text.strip() for text in values):
        if value.startswith("!") and not allow_forbidden:
            raise BadRequest(f"Forbidden member_of parameters are not supported in the specified microversion: {value}")
        negative = value.startswith("!")
        listed = value.removeprefix("!") if negative else value
        parts = listed.removeprefix("in:").split(",") if listed.startswith("in:") else [listed]
        if "," in parts[0]:
            raise BadRequest(
                f"Multiple values for '{key}' must be prefixed with the 'in:' or '!in:' keyword using the valid "
                f"microversion. Got: {value}"
            )
        if not all(ids.is_uuid_like(part) for part in parts):
            raise BadRequest(
                f"Invalid query string parameters: Expected '{key}' parameter to contain valid UUID(s). Got: {value}"
            )
        uuids = frozenset(aggregates.to_stored_uuid(part) for part in parts)
        if negative:
            forbidden |= uuids
        else:
            sets.append(uuids)
    return tuple(dict.fromkeys(sets)), frozenset(forbidden)


def parse_in_tree(value: str, key: str = "in_tree") -> str:
    """Parse the UUID of an `in_tree` parameter."""
    if not ids.is_uuid_like(value.strip()):
        raise BadRequest(f"Expected '{key}' parameter to be a format of uuid. Got: {value}")
    return ids.canonical_uuid(value.strip())
