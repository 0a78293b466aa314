"""A search in a partial snapshot finds the same candidates for its trees as a search in the full one."""

from __future__ import annotations

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kilonova.placement.candidates import partial_snapshot, search, snapshot_update
from kilonova.placement.candidates.request import Candidates, Query
from kilonova.placement.candidates.snapshot import ProviderRecord, ProviderSnapshot
from tests.unit.placement.candidates.hypothesis_strategies import queries, worlds

pytestmark = pytest.mark.slow


def _uuids(snapshot: ProviderSnapshot, found: Candidates) -> set[tuple[str, ...]]:
    return {tuple(snapshot.info[row].uuid for row in rows) for rows in found.rows}


fuzz = settings(max_examples=60, deadline=None, suppress_health_check=list(HealthCheck))


@fuzz
@given(worlds(sharing=False), queries(), st.data())
def test_an_excerpt_has_the_candidates_of_its_trees(
    api: list[ProviderRecord], query: Query, data: st.DataObject
) -> None:
    whole = snapshot_update.build(api)
    root_of = {one.uuid: next(root.uuid for root in api if root.id == one.root_id) for one in api}
    chosen = data.draw(st.sets(st.sampled_from(sorted(set(root_of.values())))))
    part = partial_snapshot.extract_trees(whole, [*chosen, "unknown"])
    expected = {found for found in _uuids(whole, search.find(whole, query)) if root_of[found[0]] in chosen}
    assert _uuids(part, search.find(part, query)) == expected


@fuzz
@given(worlds(sharing=False))
def test_the_excerpt_of_all_trees_is_the_snapshot(api: list[ProviderRecord]) -> None:
    whole = snapshot_update.build(api)
    roots = partial_snapshot.find_roots(whole, [one.id for one in api] + [999])
    assert partial_snapshot.extract_trees(whole, roots).provider_count == whole.provider_count
    assert {info.uuid: info for info in partial_snapshot.extract_trees(whole, roots).info if info} == {
        info.uuid: info for info in whole.info if info
    }
