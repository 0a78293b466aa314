"""Parses the query string of GET /allocation_candidates."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace

from kilonova.placement.api import parameters
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.candidates.request import Query, RequestGroup
from kilonova.placement.errors import (
    BadQueryValue,
    BadRequest,
    ContradictingTraits,
    DuplicateQueryKey,
    MissingQueryValue,
)
from kilonova.placement.store.name_tables import NameTables

FLAGS = {
    "traits": "1.17",
    "forbidden_traits": "1.22",
    "repeated_aggregates": "1.24",
    "granular": "1.25",
    "all_classes": "1.27",
    "nested": "1.29",
    "forbidden_aggregates": "1.32",
    "word_suffixes": "1.33",
    "mappings": "1.34",
    "placing_groups": "1.36",
    "any_traits": "1.39",
    "in_tree": "1.31",
    "by_provider": "1.12",
}

Parameters = dict[str, dict[str, list[str]]]
"""The values of repeated parameters, by suffix and by the parameter's name without it."""

_NUMBERED = re.compile(r"\A(resources|required|member_of|in_tree)([1-9][0-9]*)\Z")
_NAMED = re.compile(r"\A(resources|required|member_of|in_tree)([a-zA-Z0-9_-]{1,64})\Z")


def parse(req: PlacementRequest, names: NameTables) -> Query:
    """Parse the query string. Raises the errors that OpenStack's Placement defines for invalid combinations."""
    by_suffix = _group_by_suffix(req)
    if req.flag("placing_groups") and not any("resources" in values for values in by_suffix.values()):
        raise MissingQueryValue("There must be at least one resources or resources[$S] parameter.")
    subtrees = _parse_same_subtree(req, by_suffix)
    _check_resources(req, by_suffix, subtrees)
    groups = [_parse_group(req, names, suffix, values) for suffix, values in sorted(by_suffix.items())]
    suffixed = [group for group in groups if group.suffix]
    policy = req.query["group_policy"][0] if "group_policy" in req.query else None
    if len(suffixed) > 1 and policy is None:
        raise BadRequest(
            'The "group_policy" parameter is required when specifying more than one "resources{N}" parameter.'
        )
    root_required, root_forbidden = _parse_root_required(req, names)
    limit = int(req.query["limit"][0]) if req.query.get("limit") else None
    return Query(tuple(groups), policy == "isolate", subtrees, root_required, root_forbidden, limit, req.flag("nested"))


def _group_by_suffix(req: PlacementRequest) -> Parameters:
    """Group the parameters by suffix. Raises BadRequest for an unknown one."""
    by_suffix: Parameters = {}
    for key in ("resources", "required", "member_of", "in_tree"):
        if key in req.query:
            value = req.query[key]
            by_suffix.setdefault("", {})[key] = value if isinstance(value, list) else [value]
    known = req.op.query.get_params(req.version) if req.op.query else {}
    pattern = _NAMED if req.flag("word_suffixes") else _NUMBERED
    for key, values in req.query.items():
        if key in known:
            continue
        match = pattern.match(key) if req.flag("granular") else None
        if match is None or (match.group(1) == "in_tree" and not req.flag("in_tree")):
            raise _build_unknown_parameter_error(req, key)
        by_suffix.setdefault(match.group(2), {})[match.group(1)] = values
    return by_suffix


def _build_unknown_parameter_error(req: PlacementRequest, key: str) -> BadRequest:
    start = "Invalid query string parameters: "
    if not req.flag("granular"):
        return BadRequest(f"{start}Additional properties are not allowed ('{key}' was unexpected)")
    suffix = "([a-zA-Z0-9_-]{1,64})?" if req.flag("word_suffixes") else "([1-9][0-9]*)?"
    names = ("in_tree", "member_of", "required", "resources")[0 if req.flag("in_tree") else 1 :]
    forms = ", ".join(f"'^{name}{suffix}$'" for name in names)
    return BadRequest(f"{start}'{key}' does not match any of the regexes: {forms}")


def _parse_group(
    req: PlacementRequest, names: NameTables, suffix: str, values: Mapping[str, list[str]]
) -> RequestGroup:
    group = RequestGroup(suffix)
    if "resources" in values:
        group = replace(
            group, resources=parameters.parse_resources(values["resources"][-1], names, "resources" + suffix)
        )
    if "required" in values:
        required, forbidden = parameters.parse_required(
            values["required"],
            names,
            allow_forbidden=req.flag("forbidden_traits"),
            any_of=req.flag("any_traits"),
            key="required" + suffix,
        )
        group = replace(group, required=required, forbidden=forbidden)
    if "member_of" in values:
        member_of, not_member_of = parameters.parse_member_of(
            values["member_of"],
            allow_forbidden=req.flag("forbidden_aggregates"),
            allow_repeated=req.flag("repeated_aggregates"),
            key="member_of" + suffix,
        )
        group = replace(group, member_of=member_of, not_member_of=not_member_of)
    if "in_tree" in values:
        group = replace(group, in_tree=parameters.parse_in_tree(values["in_tree"][-1], "in_tree" + suffix))
    return group


def _parse_same_subtree(req: PlacementRequest, by_suffix: Parameters) -> tuple[frozenset[str], ...]:
    subtrees = []
    for value in req.query.get("same_subtree", ()):
        suffixes = [piece.strip() for piece in value.split(",")]
        if "" in suffixes:
            raise BadQueryValue(f"Empty string (unsuffixed group) can not be specified in `same_subtree` ({value}).")
        unknown = sorted(set(suffixes) - by_suffix.keys())
        if unknown:
            raise BadQueryValue(
                f"Real suffixes should be specified in `same_subtree`: {', '.join(unknown)} not found in the query."
            )
        subtrees.append(frozenset(suffixes))
    return tuple(subtrees)


def _check_resources(req: PlacementRequest, by_suffix: Parameters, subtrees: tuple[frozenset[str], ...]) -> None:
    """Check that every group has resources or, since 1.36, that a `same_subtree` parameter names it."""
    without_resources = sorted(suffix for suffix, values in by_suffix.items() if "resources" not in values)
    if not req.flag("granular"):
        if without_resources or not by_suffix:
            raise BadRequest("Invalid query string parameters: 'resources' is a required property")
    elif not by_suffix:
        raise BadRequest("At least one request group (`resources` or `resources{$S}`) is required.")
    elif not req.flag("placing_groups") or "" in without_resources:
        if without_resources:
            raise _build_orphaned_keys_error(by_suffix, without_resources)
    elif not frozenset(without_resources) <= frozenset[str]().union(*subtrees):
        raise BadQueryValue("Resourceless suffixed group request should be specified in `same_subtree` query param.")


def _build_orphaned_keys_error(by_suffix: Parameters, without_resources: list[str]) -> BadRequest:
    """Return the error for groups that have conditions but no resources."""
    for key, what in (("required", "traits"), ("member_of", "member_of")):
        keys = [key + suffix for suffix in without_resources if key in by_suffix[suffix]]
        if keys:
            return BadRequest(
                f"All {what} parameters must be associated with resources. "
                f"Found the following orphaned {what} keys: {', '.join(keys)}"
            )
    return BadRequest("All request groups must specify resources.")


def _parse_root_required(req: PlacementRequest, names: NameTables) -> tuple[frozenset[int], frozenset[int]]:
    values = req.query.get("root_required", ())
    if len(values) > 1:
        raise DuplicateQueryKey("Query parameter 'root_required' may be specified only once.")
    if not values:
        return frozenset(), frozenset()
    try:
        sets, forbidden = parameters.parse_required(
            values, names, allow_forbidden=True, any_of=False, key=parameters.ROOT_REQUIRED
        )
    except ContradictingTraits as error:
        raise BadQueryValue(error.text) from None
    return frozenset().union(*sets) if sets else frozenset(), forbidden
