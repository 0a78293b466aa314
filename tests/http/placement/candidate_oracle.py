"""Checks Placement's allocation candidates against a brute-force search over generated providers."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any, Final
from urllib.parse import urlencode

from kilonova.placement.candidates.request import Query, RequestGroup
from kilonova.placement.candidates.snapshot import ProviderRecord
from tests.http.placement.conftest import PlacementClient
from tests.unit.placement.candidates import brute_force
from tests.unit.placement.candidates.hypothesis_strategies import SHARES

CLASSES: Final = {1: "VCPU", 2: "CUSTOM_TWO", 3: "CUSTOM_THREE"}
TRAITS: Final = {1: "HW_CPU_X86_AVX2", 2: "CUSTOM_TWO", 3: "CUSTOM_THREE", SHARES: "MISC_SHARES_VIA_AGGREGATE"}


def create_custom_names(client: PlacementClient) -> None:
    """Create the custom resource classes and traits that the generated providers use."""
    for kind, names in (("resource_classes", CLASSES), ("traits", TRAITS)):
        for name in names.values():
            if name.startswith("CUSTOM_"):
                assert client("PUT", f"/{kind}/{name}").status == 201


def uuid_of(name: str) -> str:
    """Return the UUID for the short name of a generated provider or aggregate."""
    return f"{name[-4:].encode().hex():0>8}-0000-4000-8000-000000000000"


def _any_of(members: frozenset[Any], name: Any) -> str:
    texts = sorted(name(member) for member in members)
    return texts[0] if len(texts) == 1 else "in:" + ",".join(texts)


def parameters(group: RequestGroup) -> list[tuple[str, str]]:
    """Return the query parameters for one request group."""
    found: list[tuple[str, str]] = []
    if group.resources:
        found.append(("resources", ",".join(f"{CLASSES[id_]}:{amount}" for id_, amount in group.resources)))
    found += [("required", _any_of(traits, TRAITS.__getitem__)) for traits in group.required]
    if group.forbidden:
        found.append(("required", ",".join(f"!{TRAITS[trait]}" for trait in group.forbidden)))
    found += [("member_of", _any_of(aggregates, uuid_of)) for aggregates in group.member_of]
    if group.not_member_of:
        found.append(("member_of", "!in:" + ",".join(map(uuid_of, group.not_member_of))))
    if group.in_tree is not None:
        found.append(("in_tree", uuid_of(group.in_tree)))
    return [(name + group.suffix, value) for name, value in found]


def query_string(query: Query) -> str:
    """Return the query string for a whole allocation candidates request."""
    pairs = [pair for group in query.groups for pair in parameters(group)]
    pairs.append(("group_policy", "isolate" if query.isolate else "none"))
    pairs += [("same_subtree", ",".join(sorted(suffixes))) for suffixes in query.same_subtree]
    root = [TRAITS[trait] for trait in query.root_required] + [f"!{TRAITS[trait]}" for trait in query.root_forbidden]
    if root:
        pairs.append(("root_required", ",".join(root)))
    if query.limit is not None:
        pairs.append(("limit", str(query.limit)))
    return urlencode(pairs)


def drop_empty_groups(query: Query) -> Query:
    """Return the query without its empty request groups, which a query string cannot express."""
    return replace(query, groups=tuple(group for group in query.groups if parameters(group)))


def is_refused(query: Query) -> bool:
    """Return whether the query is invalid: contradictory, without resources, or with a bad `same_subtree`."""
    placed = frozenset[str]().union(*query.same_subtree)
    return (
        not placed <= {group.suffix for group in query.groups}
        or any(traits <= group.forbidden for group in query.groups for traits in group.required)
        or bool(query.root_required & query.root_forbidden)
        or not any(group.resources for group in query.groups)
        or any(not group.resources and group.suffix not in placed for group in query.groups)
    )


def build_expected_candidates(query: Query, choices: set[tuple[str, ...]]) -> list[str]:
    """Return the expected candidates, as sorted JSON texts, for the choices of the brute-force search."""
    slots = brute_force._slots(query)
    found = []
    for choice in choices:
        allocations: dict[str, dict[str, int]] = {}
        mappings: dict[str, set[str]] = {}
        for uuid, (group, needs) in zip(choice, slots, strict=True):
            mappings.setdefault(group.suffix, set()).add(uuid_of(uuid))
            for id_, amount in needs:
                there = allocations.setdefault(uuid_of(uuid), {})
                there[CLASSES[id_]] = there.get(CLASSES[id_], 0) + amount
        found.append(candidate(allocations, {key: sorted(uuids) for key, uuids in mappings.items()}))
    return sorted(found)


def candidate(allocations: dict[str, dict[str, int]], mappings: dict[str, list[str]] | None) -> str:
    """One candidate as a text. mappings: None before microversion 1.34."""
    return json.dumps([allocations, mappings], sort_keys=True)


def candidates(document: dict[str, Any]) -> list[str]:
    """Return the candidates of a response as sorted JSON texts."""
    return sorted(
        candidate(
            {uuid: entry["resources"] for uuid, entry in one["allocations"].items()},
            {key: sorted(uuids) for key, uuids in one["mappings"].items()} if "mappings" in one else None,
        )
        for one in document["allocation_requests"]
    )


def summaries(document: dict[str, Any]) -> dict[str, Any]:
    """Return the provider summaries of a response, with sorted traits."""
    found = document["provider_summaries"]
    return {uuid: one | {"traits": sorted(one["traits"])} for uuid, one in found.items()}


def apply_changes(earlier: dict[str, Any] | None, answer: dict[str, Any]) -> dict[str, Any]:
    """Apply an incremental response to an earlier full one by replacing the provider trees that changed."""
    if "changed" not in answer:
        return answer
    assert earlier is not None
    kept = {
        uuid: one
        for uuid, one in earlier["provider_summaries"].items()
        if one["root_provider_uuid"] not in answer["changed"]
    }
    requests = [one for one in earlier["allocation_requests"] if one["allocations"].keys() <= kept.keys()]
    return {
        "allocation_requests": requests + answer["allocation_requests"],
        "provider_summaries": kept | answer["provider_summaries"],
        "position": answer["position"],
    }


def build_expected_summaries(api: list[ProviderRecord], shown: set[str], *, nested: bool) -> dict[str, Any]:
    """Return the expected provider summaries for the given provider UUIDs."""
    uuids = {facts.id: uuid_of(facts.uuid) for facts in api}
    found: dict[str, Any] = {}
    for facts in api:
        if uuids[facts.id] in shown:
            found[uuids[facts.id]] = {
                "resources": {
                    CLASSES[id_]: {"capacity": numbers[0], "used": numbers[1]}
                    for id_, numbers in facts.inventories.items()
                },
                "traits": sorted(TRAITS[trait] for trait in facts.traits),
            } | (
                {
                    "parent_provider_uuid": None if facts.parent_id is None else uuids[facts.parent_id],
                    "root_provider_uuid": uuids[facts.root_id],
                }
                if nested
                else {}
            )
    return found


def check(client: PlacementClient, api: list[ProviderRecord], query: Query) -> None:
    """Query at the newest microversion and compare the response with the brute-force search."""
    answer = client("GET", f"/allocation_candidates?{query_string(query)}")
    if is_refused(query):
        assert answer.status == 400, answer.data
        return
    assert answer.status == 200, answer.data
    every = brute_force.find(api, query, SHARES)
    assert candidates(answer.body) == build_expected_candidates(query, every)
    root_of = {facts.uuid: facts.root_id for facts in api}
    roots = {root_of[uuid] for choice in every for uuid in choice}
    shown = {uuid_of(facts.uuid) for facts in api if facts.root_id in roots}
    assert summaries(answer.body) == build_expected_summaries(api, shown, nested=True)
