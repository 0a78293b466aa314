"""A retired database, whose file a reset replaces."""

import pytest
import sqlalchemy as sa

from kilonova.sql.engine import Database


def test_a_read_during_which_the_database_is_retired_is_the_last(tmp_path):
    database = Database(f"sqlite:///{tmp_path}/a.db")
    with database.read():
        database.retire()
    with pytest.raises(sa.exc.TimeoutError, match="the database is closed"), database.read():
        pass
