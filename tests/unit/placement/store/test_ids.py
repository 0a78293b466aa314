"""Row ids are never reused, and a stale cached id does no harm."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest
import sqlalchemy as sa

from kilonova.core import ids
from kilonova.placement.errors import BadRequest
from kilonova.placement.store import (
    change_log,
    claims,
    classes,
    name_tables,
    providers,
    schema,
    snapshot_queries,
    traits,
)
from kilonova.placement.store.claims import Claim
from kilonova.placement.store.db_sync import REVISIONS, sync_names
from kilonova.placement.store.transactions import Transaction
from kilonova.sql import migrate
from kilonova.sql.engine import Database
from tests.unit.placement.store.conftest import INCOMPLETE, Store

Write = Callable[[Store], object]


def _write(work: Callable[[Transaction], object]) -> Write:
    return lambda store: store.writer.run(work)


PROVIDER, CONSUMER = (f"0000000{n}-0000-4000-8000-000000000000" for n in (1, 2))
MADE_AND_DELETED: dict[str, tuple[Write, Write]] = {
    "resource_providers": (
        _write(lambda tx: providers.create(tx, PROVIDER, "host", None)),
        _write(lambda tx: providers.delete(tx, PROVIDER)),
    ),
    "traits": (_write(lambda tx: traits.create(tx, "CUSTOM_X")), _write(lambda tx: traits.delete(tx, "CUSTOM_X"))),
    "resource_classes": (
        _write(lambda tx: classes.ensure(tx, "CUSTOM_X")), _write(lambda tx: classes.delete(tx, "CUSTOM_X")),
    ),
    "consumers": (
        lambda store: store.claim(CONSUMER, {store.provider(ids.new_uuid(), VCPU=1): {"VCPU": 1}}),
        lambda store: claims.release(store.writer, CONSUMER),
    ),
}  # fmt: skip


@pytest.mark.parametrize("table", MADE_AND_DELETED)
def test_the_id_of_a_deleted_row_is_not_given_again(store: Store, table: str) -> None:
    make, delete = MADE_AND_DELETED[table]
    highest = sa.select(sa.func.max(schema.metadata.tables[table].c.id))
    seen = []
    for _ in range(2):
        make(store)
        with store.database.read() as connection:
            seen.append(connection.execute(highest).scalar_one())
        delete(store)
    assert seen[1] > seen[0]


def test_an_old_database_keeps_its_rows_and_gives_no_id_again_that_it_knows(tmp_path: Path) -> None:
    database = Database(f"sqlite:///{tmp_path}/placement.db")
    migrate.upgrade(database, REVISIONS, "0001")
    with database.write() as connection:
        change_log.create_counters(connection)
    engine = sa.create_engine(database.url)
    schema.project_usages.create(engine)  # a later revision adds it, but this release writes to it
    store = Store.of(database)
    store.writer.run(sync_names)
    host = store.provider("host", VCPU=4)
    child = store.provider("child", host)
    store.claim(CONSUMER, {host: {"VCPU": 3}})
    for _ in range(3):
        last = store.writer.run(lambda tx: providers.create(tx, PROVIDER, "last", None)).id
        store.writer.run(lambda tx: providers.delete(tx, PROVIDER))
    schema.project_usages.drop(engine)
    engine.dispose()
    old = [table for table in schema.metadata.sorted_tables if table is not schema.project_usages]
    with database.read() as connection:
        before = [tuple(connection.execute(sa.select(table)).all()) for table in old]
    migrate.upgrade(database, REVISIONS)
    with database.read() as connection:
        assert before == [tuple(connection.execute(sa.select(table)).all()) for table in old]
    made = store.writer.run(lambda tx: providers.create(tx, PROVIDER, "next", child))
    assert made.id > last
    store.assert_consistent()
    database.dispose()


def test_a_claim_never_falls_on_another_provider_that_has_the_remembered_id(store: Store) -> None:
    wanted, other = store.provider("wanted", VCPU=4), store.provider("other", VCPU=4)
    with store.database.read() as connection:
        wrong = {wanted: providers.get_by_uuid(connection, other).id}
    claim = Claim(CONSUMER, {wanted: {"VCPU": 1}}, "p", "u", "INSTANCE", True, None)
    claims.write(store.writer, store.snapshots.latest.names, [claim], known=wrong, incomplete=INCOMPLETE)
    assert (store.used(wanted), store.used(other)) == ({"VCPU": 1}, {"VCPU": 0})


def test_a_trait_that_is_deleted_while_a_provider_gets_it_is_refused(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = store.provider("host")
    store.writer.run(lambda tx: traits.create(tx, "CUSTOM_X"))
    with store.database.read() as connection:
        found = [name_tables.read_trait_ids(connection, ["CUSTOM_X"]), {}]
    store.writer.run(lambda tx: traits.delete(tx, "CUSTOM_X"))
    monkeypatch.setattr(traits, "read_trait_ids", lambda *_: found.pop(0))
    with pytest.raises(BadRequest, match="No such trait CUSTOM_X"):
        store.writer.run(lambda tx: traits.replace(tx, host, None, ["CUSTOM_X"]))
    assert found == []


def test_a_snapshot_knows_the_names_of_what_was_made_while_it_was_read(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = store.provider("host")
    store.snapshots.get_current()
    other = Store.of(store.database)
    other.stock(host, VCPU=1)
    read = snapshot_queries.read_trees

    def late(*arguments: object) -> object:
        monkeypatch.undo()
        other.writer.run(lambda tx: traits.create(tx, "CUSTOM_X"))
        other.writer.run(lambda tx: traits.replace(tx, host, None, ["CUSTOM_X"]))
        other.writer.run(lambda tx: classes.ensure(tx, "CUSTOM_Y"))
        other.stock(host, CUSTOM_Y=1)
        return read(*arguments)

    monkeypatch.setattr(snapshot_queries, "read_trees", late)
    view = store.snapshots.get_current()
    shown = view.snapshot.info[view.snapshot.row_of_uuid[host]]
    assert shown is not None
    assert [view.names.trait_names[id_] for id_ in shown.traits] == ["CUSTOM_X"]
    assert [view.names.class_names[id_] for id_ in shown.classes] == ["CUSTOM_Y"]


def test_a_snapshot_that_is_ahead_of_a_restored_database_is_read_anew(store: Store) -> None:
    host = store.provider("host", VCPU=4)
    store.claim(CONSUMER, {host: {"VCPU": 3}})
    assert store.used(host) == {"VCPU": 3}
    with store.database.write() as connection:  # as it was before the claim
        for table in (schema.allocations, schema.consumers, schema.changes):
            connection.execute(sa.delete(table))
        connection.execute(sa.update(schema.inventories).values(used=0))
        connection.execute(sa.update(schema.change_heads).values(revision=0))
    assert store.used(host) == {"VCPU": 0}
