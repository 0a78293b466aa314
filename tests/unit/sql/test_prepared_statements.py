"""Statements that are built for each call are compiled once, and keep their own values."""

import itertools

import pytest
import sqlalchemy as sa

from kilonova.sql.engine import Database
from tests.databases import KINDS
from tests.sql_statements import count_compiled

METADATA = sa.MetaData()
DISKS = sa.Table(
    "disks",
    METADATA,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=False),
    sa.Column("name", sa.String(20)),
    sa.Column("size", sa.Integer, default=7),
)


@pytest.fixture(params=KINDS)
def database(request, shared):
    made = shared.empty(request.param, "disks", METADATA)
    with made.write() as connection:
        connection.execute(DISKS.insert(), [{"id": number, "name": f"d{number}"} for number in range(1, 6)])
    return made


def test_statements_of_one_structure_are_compiled_once_and_use_their_own_values(database):
    def work(number):
        with database.write() as connection:
            connection.execute(DISKS.insert().values(id=10 + number, name=f"new{number}"))
            connection.execute(DISKS.update().where(DISKS.c.id == number).values(size=DISKS.c.size + number))
            chosen = DISKS.c.id.in_([number, *range(11, 11 + number)])
            return connection.execute(sa.select(DISKS).where(chosen).order_by(DISKS.c.id).limit(number + 1)).all()

    assert work(1) == [(1, "d1", 8), (11, "new1", 7)]
    compiled = count_compiled(database)
    assert work(2) == [(2, "d2", 9), (11, "new1", 7), (12, "new2", 7)]
    assert count_compiled(database) == compiled


def test_lists_of_many_lengths_leave_few_texts_in_memory(database):
    ids, names = (sa.bindparam(name, expanding=True) for name in ("ids", "names"))
    statement = sa.select(DISKS.c.id).where(DISKS.c.id.in_(ids), DISKS.c.name.in_(names))
    with database.read() as connection:
        layouts = connection._statements.get(statement, None, False)[0]._layouts
        for length in range(1025, 1030):
            assert connection.execute(statement, {"ids": range(length), "names": ["d2"]}).scalars() == [2]
        assert not layouts
        for first, second in itertools.product((2, 3, 4, 6, 8, 12, 16, 24, 32), repeat=2):
            assert connection.execute(statement, {"ids": range(first), "names": ["d1"] * second}).scalars() == [1]
        assert 0 < len(layouts) <= 64


def test_a_parameter_without_a_value_does_not_get_that_of_a_similar_statement(database):
    with database.read() as connection:
        given, open_ = (sa.bindparam("b", *value, type_=sa.Integer) for value in ([2], []))
        assert connection.execute(sa.select(DISKS.c.name).where(DISKS.c.id == given)).scalar() == "d2"
        with pytest.raises(sa.exc.StatementError, match="no value for the parameter"):
            connection.execute(sa.select(DISKS.c.name).where(DISKS.c.id == open_))


def test_the_same_text_may_have_other_columns_in_another_database(tmp_path):
    for number, columns in enumerate(("a", "b, c")):
        database = Database(f"sqlite:///{tmp_path}/{number}.db")
        with database.write() as connection:
            connection.execute(sa.text(f"CREATE TABLE t ({columns})"))
            connection.execute(sa.text("INSERT INTO t DEFAULT VALUES"))
            assert ", ".join(connection.execute(sa.text("SELECT * FROM t")).mappings()[0]) == columns
        database.dispose()
