"""The import reads each page of OpenStack's Placement by its index, whatever MariaDB's statistics say."""

from contextlib import contextmanager

import pytest
import sqlalchemy as sa

from kilonova.operate.placement import import_source
from kilonova.sql import external_database
from tests.deploy.temporary_databases import databases
from tests.takeover import recorded

ADDED = 20_000
FIRST_ID = 10_000
PAGE = range(FIRST_ID + 1, FIRST_ID + 1001)
UUIDS = [f"{number:036}" for number in PAGE]
GROWTH = (
    "INSERT INTO resource_providers (id, uuid, name) SELECT {id}, {uuid}, {uuid} FROM {numbers}",
    "INSERT INTO consumers (id, uuid, project_id, user_id, generation) SELECT {id}, {uuid}, 1, 1, 1 FROM {numbers}",
    "INSERT INTO allocations (id, consumer_id, resource_provider_id, resource_class_id, used)"
    " SELECT {id}, {uuid}, {id}, 1, 1 FROM {numbers}",
    "INSERT INTO inventories (id, resource_provider_id, resource_class_id, total, reserved, min_unit, max_unit,"
    " step_size, allocation_ratio) SELECT {id}, {id}, 1, 1, 0, 1, 1, 1, 1 FROM {numbers}",
    "INSERT INTO resource_provider_traits (resource_provider_id, trait_id) SELECT {id}, 1 FROM {numbers}",
    "INSERT INTO placement_aggregates (id, uuid) VALUES (9999, 'aggregate')",
    "INSERT INTO resource_provider_aggregates (resource_provider_id, aggregate_id) SELECT {id}, 9999 FROM {numbers}",
)


@pytest.fixture(scope="module", params=[0, 600], ids=lambda rows: f"mariadb-analyzed-at-{rows}")
def source(request):
    """A database that has grown since its statistics were taken, as after the restore of a dump."""
    tables = recorded.build_tables("placement")
    with databases("mariadb", ["placement"]) as url_of:
        with sa.create_engine(url_of("placement"), poolclass=sa.NullPool).begin() as connection:
            connection.exec_driver_sql("SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO'")
            tables.create_all(connection)
            for name, table in tables.tables.items():
                connection.exec_driver_sql(f"ALTER TABLE {name} STATS_AUTO_RECALC = 0")
                rows = recorded.list_rows("placement", name)
                if rows := rows[: request.param] if name == "allocations" else rows:
                    connection.execute(table.insert(), rows)
                connection.exec_driver_sql(f"ANALYZE TABLE {name}")
            values = {"id": f"seq + {FIRST_ID}", "uuid": f"lpad(seq + {FIRST_ID}, 36, '0')"}
            for statement in GROWTH:
                connection.exec_driver_sql(statement.format(**values, numbers=f"seq_1_to_{ADDED}"))
        with external_database.open_snapshot(url_of("placement")) as connection:
            yield import_source.open_source(connection)


@contextmanager
def reading_no_whole_table(source):
    def count():
        return sum(int(row[1]) for row in source.all(sa.text("SHOW SESSION STATUS LIKE 'Handler_read%'")))

    before = count()
    yield
    assert count() - before < ADDED


@pytest.mark.parametrize(
    ("read", "keys"),
    [
        (import_source.read_allocations, UUIDS),
        (import_source.filter_with_allocations, UUIDS),
        (import_source.read_inventories, PAGE[:500]),
        (import_source.read_traits, PAGE[:500]),
        (import_source.read_aggregates, PAGE[:500]),
    ],
)
def test_a_page_is_read_without_a_scan(source, read, keys):
    with reading_no_whole_table(source):
        assert len(read(source, list(keys))) == len(keys)
