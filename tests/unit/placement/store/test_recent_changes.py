"""The trees that changed since a change log position are reported exactly, or as unknown."""

from __future__ import annotations

from kilonova.core import ids
from kilonova.placement.store import snapshot_cache
from kilonova.placement.store.snapshot_cache import RecentChanges
from tests.unit.placement.store.conftest import Store


def test_changes_after_a_position_are_those_of_the_later_steps() -> None:
    recent = RecentChanges(10).with_step(12, {"a"}).with_step(13, {"b"}).with_step(20, {"c"})
    assert recent.find_changed_after(20) == frozenset()
    assert recent.find_changed_after(13) == frozenset({"c"})
    assert recent.find_changed_after(10) == frozenset({"a", "b", "c"})


def test_a_position_within_a_step_gets_the_whole_step() -> None:
    assert RecentChanges(10).with_step(15, {"a", "b"}).find_changed_after(12) == frozenset({"a", "b"})


def test_positions_before_the_record_or_after_its_end_are_unknown() -> None:
    recent = RecentChanges(10).with_step(12, {"a"})
    assert recent.find_changed_after(9) is None
    assert recent.find_changed_after(13) is None


def test_old_steps_are_forgotten_and_too_many_trees_are_not_listed() -> None:
    recent = RecentChanges(0)
    for position in range(1, snapshot_cache.MAX_STEPS + 3):
        recent = recent.with_step(position, {f"tree-{position}"})
    assert recent.find_changed_after(1) is None
    assert recent.find_changed_after(snapshot_cache.MAX_STEPS) == frozenset(
        {f"tree-{snapshot_cache.MAX_STEPS + n}" for n in (1, 2)}
    )
    assert recent.find_changed_after(2) is None


def test_every_change_of_a_tree_is_recorded_under_its_root(store: Store) -> None:
    host, other = store.provider("host", VCPU=10), store.provider("other", VCPU=10)
    card = store.provider("card", host, VCPU=2)
    before = store.snapshots.get_current().total
    assert store.snapshots.get_current().recent.find_changed_after(before) == frozenset()
    store.claim(ids.new_uuid(), {card: {"VCPU": 1}})
    view = store.snapshots.get_current()
    assert view.recent.find_changed_after(before) == frozenset({host})
    store.stock(other, VCPU=11)
    assert store.snapshots.get_current().recent.find_changed_after(view.total) == frozenset({other})
    assert store.snapshots.get_current().recent.find_changed_after(before) == frozenset({host, other})


def test_another_process_knows_the_position_too(store: Store) -> None:
    other = Store.of(store.database)
    host = store.provider("host", VCPU=10)
    other.snapshots.get_current()
    before = store.snapshots.get_current().total
    store.claim(ids.new_uuid(), {host: {"VCPU": 1}})
    assert other.snapshots.get_current().recent.find_changed_after(before) == frozenset({host})
