"""A write that dies at any statement, before or after it, leaves all of it or nothing, and snapshots recover."""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

import pytest
import sqlalchemy as sa

from kilonova.core import ids
from kilonova.placement.store import aggregates, claims, classes, inventories, providers, reshape, schema, traits
from kilonova.placement.store.claims import Claim
from kilonova.placement.store.inventories import Inventory
from kilonova.placement.store.reshape import NewInventories
from kilonova.placement.store.transactions import Transaction
from kilonova.sql.connection import Connection, Observer
from tests.deploy.temporary_databases import SERVERS
from tests.unit.placement.store.conftest import INCOMPLETE, Store

ROOT, CHILD, LEAF, OTHER, SPARE = (f"0000000{n}-0000-4000-8000-000000000000" for n in range(1, 6))
ONE, TWO, NEW = (f"0000000{n}-0000-4000-8000-00000000000c" for n in range(1, 4))
AGGREGATE = "00000001-0000-4000-8000-00000000000a"

Work = Callable[[Store], object]
Step = Callable[[Store, Transaction], object]


class Killed(BaseException):
    """The process ends here."""


def _world(store: Store) -> None:
    """A tree with use, and another provider."""
    for uuid, parent in ((ROOT, None), (CHILD, ROOT), (LEAF, CHILD), (OTHER, None), (SPARE, OTHER)):
        store.writer.run(partial(providers.create, uuid=uuid, name=uuid[:8], parent_uuid=parent))
    store.stock(ROOT, VCPU=8, DISK_GB=80)
    store.stock(CHILD, VCPU=8, MEMORY_MB=64)
    store.stock(OTHER, VCPU=8)
    store.claim(ONE, {ROOT: {"VCPU": 2, "DISK_GB": 10}, CHILD: {"VCPU": 1}})
    store.claim(TWO, {ROOT: {"VCPU": 3}})
    store.writer.run(lambda tx: classes.ensure(tx, "CUSTOM_OLD"))
    store.writer.run(lambda tx: traits.create(tx, "CUSTOM_OLD"))
    store.writer.run(lambda tx: traits.replace(tx, CHILD, None, ["HW_CPU_X86_VMX"]))
    store.writer.run(lambda tx: aggregates.replace(tx, CHILD, [AGGREGATE], compare=True))


def _stock(**totals: int) -> dict[str, Inventory]:
    return {name: Inventory(total) for name, total in totals.items()}


def _claims(*wanted: Claim) -> Work:
    return lambda store: store.write(*wanted)


def _step(step: Step) -> Work:
    return lambda store: store.writer.run(lambda tx: step(store, tx))


def _claim(consumer: str, amounts: dict[str, dict[str, int]], generation: int | None) -> Claim:
    return Claim(consumer, amounts, "p2", "u2", "NEW_TYPE", True, generation)


def _reshape(store: Store) -> None:
    """Moves a class with its use from the root to its child."""
    stocks = {
        ROOT: NewInventories(3, _stock(DISK_GB=80)),
        CHILD: NewInventories(4, _stock(VCPU=16, MEMORY_MB=64)),
    }
    wanted = [
        _claim(ONE, {ROOT: {"DISK_GB": 10}, CHILD: {"VCPU": 3}}, 1),
        _claim(TWO, {CHILD: {"VCPU": 3}}, 1),
    ]
    reshape.reshape(store.writer, store.snapshots.latest.names, stocks, wanted, INCOMPLETE)


WRITES: dict[str, Work] = {
    "create a provider": _step(lambda store, tx: providers.create(tx, NEW, "new", None)),
    "create a child": _step(lambda store, tx: providers.create(tx, NEW, "new", LEAF)),
    "rename a provider": _step(lambda store, tx: providers.update(tx, CHILD, "new", parent=None, reparenting=True)),
    "move a subtree": _step(lambda store, tx: providers.update(tx, CHILD, "new", parent=(OTHER,), reparenting=True)),
    "make a child a root": _step(
        lambda store, tx: providers.update(tx, CHILD, "new", parent=(None,), reparenting=True)
    ),
    "delete a provider": _step(lambda store, tx: providers.delete(tx, SPARE)),
    "replace inventories": _step(lambda store, tx: inventories.replace(tx, CHILD, None, _stock(VCPU=9, DISK_GB=7))),
    "add an inventory": _step(lambda store, tx: inventories.add(tx, CHILD, "DISK_GB", Inventory(7))),
    "change an inventory": _step(lambda store, tx: inventories.change(tx, OTHER, 1, "VCPU", Inventory(9))),
    "delete an inventory": _step(lambda store, tx: inventories.remove(tx, OTHER, "VCPU")),
    "delete all inventories": _step(lambda store, tx: inventories.replace(tx, OTHER, None, {})),
    "replace traits": _step(lambda store, tx: traits.replace(tx, CHILD, None, ["HW_CPU_X86_AVX2"])),
    "delete traits": _step(lambda store, tx: traits.replace(tx, CHILD, None, [])),
    "replace aggregates": _step(lambda store, tx: aggregates.replace(tx, CHILD, [ids.new_uuid()], compare=True)),
    "create a trait": _step(lambda store, tx: traits.create(tx, "CUSTOM_NEW")),
    "delete a trait": _step(lambda store, tx: traits.delete(tx, "CUSTOM_OLD")),
    "create a class": _step(lambda store, tx: classes.ensure(tx, "CUSTOM_NEW")),
    "rename a class": _step(lambda store, tx: classes.rename(tx, "CUSTOM_OLD", "CUSTOM_NEW")),
    "delete a class": _step(lambda store, tx: classes.delete(tx, "CUSTOM_OLD")),
    "claim": _claims(_claim(NEW, {ROOT: {"VCPU": 2}, OTHER: {"VCPU": 1}}, None)),
    "move a claim": _claims(_claim(ONE, {OTHER: {"VCPU": 4}}, 1)),
    "empty a claim": _claims(_claim(ONE, {}, 1)),
    "release a claim": lambda store: claims.release(store.writer, ONE),
    "claim for many": _claims(_claim(ONE, {OTHER: {"VCPU": 4}}, 1), _claim(NEW, {CHILD: {"VCPU": 4}}, None)),
    "reshape": _reshape,
}


def _dump_tables(connection: Connection) -> dict[str, list[tuple[Any, ...]]]:
    """Everything that is stored, but for the change log and the times."""
    kept = [table for table in schema.metadata.sorted_tables if table.name not in ("changes", "change_heads")]
    found = {}
    for table in kept:
        columns = [one for one in table.c if one.name not in ("created_at", "updated_at")]
        found[table.name] = sorted((tuple(row) for row in connection.execute(sa.select(*columns))), key=repr)
    return found


def _seen(store: Store) -> dict[str, list[tuple[Any, ...]]]:
    with store.database.read() as connection:
        return _dump_tables(connection)


class BeforeStatementHook(NamedTuple):
    """Calls a function before a statement or COMMIT."""

    call: Callable[[Connection, str], None]

    def before(self, connection: Connection, text: str) -> None:
        self.call(connection, text)

    def after(self, connection: Connection, text: str) -> None:
        """Nothing happens after it."""


def _preview_write(store: Store, work: Work) -> dict[str, list[tuple[Any, ...]]]:
    """Return the database's contents after the write, which is then rolled back."""
    found: list[dict[str, list[tuple[Any, ...]]]] = []

    def look(connection: Connection, text: str) -> None:
        if text == "COMMIT":
            store.database.observer = None
            found.append(_dump_tables(connection))
            raise Killed

    with observed(store, BeforeStatementHook(look)), pytest.raises(Killed):
        work(store)
    return found[0]


@dataclass
class CrashInjector:
    """Breaks the connection and ends the writer at the statement of this number, or at COMMIT (0)."""

    at: int
    late: bool
    run: list[str] = field(default_factory=list)

    def before(self, connection: Connection, text: str) -> None:
        if text != "COMMIT":
            self.run.append(text)
        if not self.late and self._now(text):
            _die(connection)

    def after(self, connection: Connection, text: str) -> None:
        if self.late and self._now(text):
            _die(connection)

    def _now(self, text: str) -> bool:
        return text == "COMMIT" if self.at == 0 else text != "COMMIT" and len(self.run) == self.at


@contextmanager
def observed(store: Store, observer: Observer) -> Iterator[None]:
    """Let the observer see the store's statements."""
    store.database.observer = observer
    try:
        yield
    finally:
        store.database.observer = None


@contextmanager
def dying(store: Store, at: int, *, after: bool) -> Iterator[list[str]]:
    """The connection breaks and the writer ends at the statement of this number; what was run is in the list."""
    observer = CrashInjector(at, after)
    with observed(store, observer):
        yield observer.run


def _die(connection: Connection) -> None:
    driver = connection.driver
    if isinstance(driver, sqlite3.Connection):
        driver.rollback()  # as the next who opens the file would; it stays locked while a cursor is somewhere
    driver.close()
    raise Killed


@contextmanager
def dying_at_commit(store: Store, *, after: bool) -> Iterator[None]:
    """Break the connection at COMMIT: before the database receives it, or after it has committed."""
    with observed(store, CrashInjector(0, after)):
        yield


def _dies(store: Store, work: Work) -> bool:
    try:
        work(store)
    except (Killed, sa.exc.DBAPIError):  # the broken connection may be noticed at the roll-back
        return True
    return False


def _trees_are_whole(store: Store) -> None:
    rows = {row[0]: row for row in _seen(store)["resource_providers"]}
    names = [column.name for column in schema.resource_providers.c if column.name not in ("created_at", "updated_at")]
    parent, root = names.index("parent_id"), names.index("root_id")
    for row in rows.values():
        top = row
        while top[parent] is not None:
            top = rows[top[parent]]
        assert row[root] == top[0]


@pytest.mark.integration
@pytest.mark.parametrize("kind", ["sqlite", *(pytest.param(kind, marks=pytest.mark.full) for kind in SERVERS)])
@pytest.mark.parametrize("name", WRITES)
def test_a_write_that_dies_at_a_statement_leaves_nothing_and_at_the_end_all(store: Store, name: str) -> None:
    _world(store)
    work = WRITES[name]
    store.snapshots.get_current()
    before, will_be = _seen(store), _preview_write(store, work)
    assert before != will_be
    count = 0
    for at in range(1, 200):
        for after in (False, True):
            with dying(store, at, after=after) as run:
                died = _dies(store, work)
            if not died:
                break
            count = max(count, len(run))
            assert _seen(store) == before, (run[-1], after)
            store.snapshots.get_current()
        if not died:
            break
    else:
        pytest.fail("the write has no end")
    assert count >= 4
    store.assert_consistent()  # the write that lived
    assert _count_rows(_seen(store)) == _count_rows(will_be)


def _count_rows(picture: dict[str, list[tuple[Any, ...]]]) -> dict[str, int]:
    """How many rows there are of each kind: ids differ from one attempt to the next.

    Sums of usage are in as many rows as slots that the transactions happened to use.
    """
    return {name: len(rows) for name, rows in picture.items() if name != "project_usages"}


@pytest.mark.full
@pytest.mark.parametrize("name", WRITES)
def test_a_write_that_dies_at_its_commit_leaves_nothing_or_all_and_every_snapshot_agrees(
    store: Store, name: str
) -> None:
    _world(store)
    work = WRITES[name]
    store.snapshots.get_current()
    before = _seen(store)
    with dying_at_commit(store, after=False):
        assert _dies(store, work)
    assert _seen(store) == before
    store.assert_consistent()
    will_be = _count_rows(_preview_write(store, work))
    with dying_at_commit(store, after=True):
        assert _dies(store, work)
    assert _seen(store) != before
    assert _count_rows(_seen(store)) == will_be
    _trees_are_whole(store)
    for side in (store, Store.of(store.database)):
        side.assert_consistent()
        assert side.snapshots.drifts == 0
    store.claim(ids.new_uuid(), {ROOT: {"DISK_GB": 1}})  # and life goes on
    store.assert_consistent()
