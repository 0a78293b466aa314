"""A snapshot that was changed equals one that was built anew."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

import numpy as np
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kilonova.placement.candidates import search, snapshot_update
from kilonova.placement.candidates.snapshot import ProviderRecord, ProviderSnapshot, Rows, compute_checksum
from tests.unit.placement.candidates.hypothesis_strategies import SHARES, queries, worlds

pytestmark = pytest.mark.slow
fuzz = settings(max_examples=40, deadline=None, suppress_health_check=list(HealthCheck))


def _seen(snapshot: ProviderSnapshot, query: object) -> set[tuple[str, ...]]:
    answers = search.find(snapshot, query, sharing=SHARES)
    return {tuple(snapshot.info[row].uuid for row in rows) for rows in answers.rows}


def _tree_change(before: list[ProviderRecord], after: list[ProviderRecord]) -> tuple[list[ProviderRecord], set[int]]:
    """The trees that a store would send when everything that differs was touched."""
    old, new = {one.id: one for one in before}, {one.id: one for one in after}
    touched = {id_ for id_ in old.keys() | new.keys() if old.get(id_) != new.get(id_)}
    roots = {api[id_].root_id for api in (old, new) for id_ in touched if id_ in api}
    roots |= {new[id_].root_id for id_ in list(roots) if id_ in new}
    # whoever stood in one of the old trees may stand in another now
    moved = {one.id for one in before if one.root_id in roots}
    roots |= {new[id_].root_id for id_ in moved if id_ in new}
    return [one for one in after if one.root_id in roots], {one.id for one in before} - set(new)


@pytest.mark.integration
@fuzz
@given(st.lists(worlds(), min_size=2, max_size=4), queries())
def test_changes_give_the_same_answers_as_building_anew(history: list[list[ProviderRecord]], query: object) -> None:
    snapshot = snapshot_update.build(history[0])
    for before, after in pairwise(history):
        snapshot = snapshot_update.replace_trees(snapshot, *_tree_change(before, after))
    fresh = snapshot_update.build(history[-1])
    assert compute_checksum(snapshot) == compute_checksum(fresh)
    assert snapshot.flat == fresh.flat
    assert snapshot.row_of_uuid.keys() == fresh.row_of_uuid.keys()
    assert _seen(snapshot, query) == _seen(fresh, query)


@pytest.mark.integration
@fuzz
@given(worlds(), worlds(size=9), queries(), st.data())
def test_an_edit_in_place_equals_building_anew_and_never_changes_the_old_snapshot(
    api: list[ProviderRecord], other: list[ProviderRecord], query: object, data: st.DataObject
) -> None:
    snapshot = snapshot_update.build(api)
    before, seen = compute_checksum(snapshot), _seen(snapshot, query)
    root = data.draw(st.sampled_from(api)).root_id
    looks = {one.id: data.draw(st.sampled_from(other)) for one in api if one.root_id == root}
    after = [
        replace(one, generation=9, inventories=look.inventories, traits=look.traits, aggregates=look.aggregates)
        if (look := looks.get(one.id))
        else one
        for one in api
    ]
    edited = snapshot_update.replace_trees(snapshot, [one for one in after if one.root_id == root], ())
    fresh = snapshot_update.build(after)
    assert len(edited) == len(snapshot)
    assert (compute_checksum(snapshot), _seen(snapshot, query)) == (before, seen)
    assert (compute_checksum(edited), _seen(edited, query)) == (compute_checksum(fresh), _seen(fresh, query))
    assert {name: _ids(edited, rows) for name, rows in edited.aggregates.items()} == {
        name: _ids(fresh, rows) for name, rows in fresh.aggregates.items()
    }
    assert edited.columns.keys() == fresh.columns.keys()
    for class_id, column in fresh.columns.items():
        mine = edited.columns[class_id]
        assert (mine.largest_min_unit, mine.smallest_max_unit, mine.unit_steps) == (
            column.largest_min_unit,
            column.smallest_max_unit,
            column.unit_steps,
        )
        assert dict(zip(_ids(edited, mine.rows), mine.free.tolist(), strict=True)) == dict(
            zip(_ids(fresh, column.rows), column.free.tolist(), strict=True)
        )


def _ids(snapshot: ProviderSnapshot, rows: Rows) -> list[int]:
    return [snapshot.info[row].id for row in rows.tolist()]


@fuzz
@given(worlds(), st.integers(0, 5), st.data())
def test_use_changes_the_new_snapshot_and_never_the_old_one(
    api: list[ProviderRecord], use: int, data: st.DataObject
) -> None:
    snapshot = snapshot_update.build(api)
    before = compute_checksum(snapshot)
    one = data.draw(st.sampled_from(api))
    usages = {one.id: (one.generation + 1, dict.fromkeys(one.inventories, use)), 999: (1, dict[int, int]())}
    after = snapshot_update.update_usage(snapshot, usages)
    assert compute_checksum(snapshot) == before
    used = {id_: (n[0], use, *n[2:]) for id_, n in one.inventories.items()}
    fresh = snapshot_update.build(
        [
            replace(facts, generation=one.generation + 1, inventories=used) if facts.id == one.id else facts
            for facts in api
        ]
    )
    assert compute_checksum(after) == compute_checksum(fresh)
    for class_id, column in fresh.columns.items():
        assert np.array_equal(column.free, after.columns[class_id].free)
