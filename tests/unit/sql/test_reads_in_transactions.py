"""A read inside a write transaction can do without a second connection."""

from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa

from kilonova.sql.engine import Database
from kilonova.sql.open_transaction import share_with_reads


@pytest.fixture
def database(tmp_path):
    made = Database(f"sqlite:///{tmp_path}/a.db")
    with made.write() as connection:
        connection.execute(sa.text("CREATE TABLE numbers (n INT)"))
    yield made
    made.dispose()


def count(database):
    """Return the number of rows, and of the connections in use while they are read."""
    with database.read() as connection:
        return connection.execute(sa.text("SELECT count(*) AS n FROM numbers")).scalar(), database.in_use


@pytest.mark.integration
def test_only_the_thread_of_the_transaction_shares_its_connection(database):
    with database.write() as connection, ThreadPoolExecutor(1) as pool:
        connection.execute(sa.text("INSERT INTO numbers VALUES (1)"))
        with share_with_reads():
            assert count(database) == (1, 1)
            assert pool.submit(count, database).result() == (0, 2)
        assert count(database) == (0, 2)


def test_reads_take_a_connection_again_after_a_rollback(database):
    def fail():
        with database.write() as connection:
            connection.execute(sa.text("INSERT INTO numbers VALUES (1)"))
            count(database)
            raise ValueError("no")

    with pytest.raises(ValueError, match="no"), share_with_reads():
        fail()
    with share_with_reads():
        assert (database.in_use, count(database)) == (0, (0, 1))
