"""Allocation candidates, with mappings and summaries, match a brute-force search for generated queries."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from typing import Any
from urllib.parse import urlencode

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from kilonova.placement.app import make_app
from kilonova.placement.candidates.request import Query
from kilonova.placement.candidates.snapshot import ProviderRecord
from kilonova.placement.store.db_sync import prepare
from kilonova.sql.engine import Database
from tests.http.placement.candidate_oracle import (
    CLASSES,
    TRAITS,
    build_expected_candidates,
    build_expected_summaries,
    candidate,
    candidates,
    check,
    create_custom_names,
    drop_empty_groups,
    is_refused,
    parameters,
    query_string,
    summaries,
    uuid_of,
)
from tests.http.placement.conftest import PlacementClient, allocation
from tests.unit.placement.candidates import brute_force
from tests.unit.placement.candidates.hypothesis_strategies import SHARES, queries, worlds

pytestmark = pytest.mark.slow
EXAMPLES = 40
CONSUMER = "00000000-0000-4000-8000-00000000000c"

fuzz = settings(
    max_examples=EXAMPLES,
    deadline=None,
    database=None,
    phases=(Phase.generate,),
    suppress_health_check=list(HealthCheck),
)


@pytest.fixture(scope="module")
def service(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PlacementClient]:
    database = Database(f"sqlite:///{tmp_path_factory.mktemp('rule')}/placement.db")
    prepare(database)
    client = PlacementClient(make_app(database))
    create_custom_names(client)
    yield client
    database.dispose()


def _ok(client: PlacementClient, method: str, path: str, body: Any = None) -> None:
    answer = client(method, path, body)
    assert answer.status < 300, (method, path, answer.data)


def _create_providers(client: PlacementClient, api: list[ProviderRecord]) -> None:
    """Create the providers through the API. Allocations are written before the unit constraints are set."""
    used: dict[str, dict[str, int]] = {}
    uuids = {None: None} | {facts.id: uuid_of(facts.uuid) for facts in api}
    for facts in api:
        uuid, parent = uuid_of(facts.uuid), uuids[facts.parent_id]
        body = {"name": facts.name, "uuid": uuid} | ({} if parent is None else {"parent_provider_uuid": parent})
        _ok(client, "POST", "/resource_providers", body)
        _put_inventories(
            client, uuid, {CLASSES[id_]: {"total": numbers[0]} for id_, numbers in facts.inventories.items()}
        )
        taken = {CLASSES[id_]: numbers[1] for id_, numbers in facts.inventories.items() if numbers[1]}
        used |= {uuid: taken} if taken else {}
    if used:
        _ok(client, "PUT", f"/allocations/{CONSUMER}", allocation(used))
    for facts in api:
        uuid = uuid_of(facts.uuid)
        _put_inventories(
            client,
            uuid,
            {
                CLASSES[id_]: {"total": total, "min_unit": low, "max_unit": high, "step_size": step}
                for id_, (total, _, low, high, step) in facts.inventories.items()
            },
        )
        client.traits(uuid, *(TRAITS[trait] for trait in facts.traits))
        client.aggregates(uuid, *map(uuid_of, facts.aggregates))


def _put_inventories(client: PlacementClient, uuid: str, inventories: dict[str, Any]) -> None:
    body = {"inventories": inventories, "resource_provider_generation": client.generation(uuid)}
    _ok(client, "PUT", f"/resource_providers/{uuid}/inventories", body)


def _clear(client: PlacementClient, api: list[ProviderRecord]) -> None:
    client("DELETE", f"/allocations/{CONSUMER}")
    for facts in reversed(api):
        client("DELETE", f"/resource_providers/{uuid_of(facts.uuid)}")
    assert client("GET", "/resource_providers").body == {"resource_providers": []}


@fuzz
@given(api=worlds(), asked=st.lists(queries().map(drop_empty_groups), min_size=3, max_size=3), limit=st.integers(1, 3))
def test_the_newest_version_matches_the_brute_force_search(
    service: PlacementClient, api: list[ProviderRecord], asked: list[Query], limit: int
) -> None:
    _create_providers(service, api)
    try:
        for query in asked:
            check(service, api, query)
            if not is_refused(query):
                every = build_expected_candidates(query, brute_force.find(api, query, SHARES))
                some = service("GET", f"/allocation_candidates?{query_string(replace(query, limit=limit))}").body
                assert len(some["allocation_requests"]) == min(limit, len(every))
                assert set(candidates(some)) <= set(every)
    finally:
        _clear(service, api)


def _as_in_1_28(query: Query) -> Query:
    """Return the query without the features added after microversion 1.28, with numbered groups."""
    groups = tuple(
        replace(
            group,
            suffix=group.suffix and str(int(group.suffix.removeprefix("_")) + 1),
            in_tree=None,
            not_member_of=frozenset[str](),
            required=tuple(traits for traits in group.required if len(traits) == 1),
        )
        for group in query.groups
    )
    return replace(query, groups=groups, root_required=frozenset(), root_forbidden=frozenset())


@pytest.mark.integration
@fuzz
@given(api=worlds(), asked=st.lists(queries(nested=False).map(_as_in_1_28), min_size=3, max_size=3))
def test_versions_before_nesting_match_the_brute_force_search(
    service: PlacementClient, api: list[ProviderRecord], asked: list[Query]
) -> None:
    _create_providers(service, api)
    try:
        for query in asked:
            parts = [part for part in query_string(query).split("&") if not part.startswith("required")]
            for group in query.groups:
                traits = [value for name, value in parameters(group) if name.startswith("required")]
                parts += [urlencode({"required" + group.suffix: ",".join(traits)})] if traits else []
            answer = service.at("1.28")("GET", "/allocation_candidates?" + "&".join(parts))
            if is_refused(query):
                assert answer.status == 400, answer.data
                continue
            assert answer.status == 200, answer.data
            every = brute_force.find(api, query, SHARES)
            without = sorted(candidate(json.loads(one)[0], None) for one in build_expected_candidates(query, every))
            assert candidates(answer.body) == without
            used = {uuid_of(uuid) for choice in every for uuid in choice}
            assert summaries(answer.body) == build_expected_summaries(api, used, nested=False)
    finally:
        _clear(service, api)
