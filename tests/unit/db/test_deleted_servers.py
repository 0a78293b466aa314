"""The reconcilers' scans of all servers read no rows of deleted servers."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import ids
from kilonova.core.server import Server
from kilonova.db.api_schema import instance_mappings
from kilonova.db.cell_schema import instances
from kilonova.db.queries import quota_usage, reconciliation
from kilonova.db.queries.servers import FIELDS
from kilonova.sql.engine import Database
from tests.query_cost import ReadMeter, analyse
from tests.unit.db.sample_rows import server

START: Final = datetime(2026, 1, 1)
DELETED: Final = 3000


def insert(cell: Database, servers: list[Server]) -> None:
    columns = [name for name in FIELDS if name != "id"]
    with cell.write() as connection:
        connection.execute(sa.insert(instances), [{name: getattr(row, name) for name in columns} for row in servers])


def test_a_look_at_all_servers_reads_no_deleted_ones(cell: Database) -> None:
    insert(cell, [server(f"archived-{number}") for number in range(DELETED // 10)])
    with cell.write() as connection:  # rows that are gone must not count, also those of earlier tests
        connection.execute(sa.delete(instances))
    made = [
        server(
            f"s{number}", created_at=START + timedelta(seconds=number // 2), deleted=number < DELETED, task_state=None
        )
        for number in range(DELETED + 9)
    ]
    insert(cell, made)
    analyse(cell, "instances")
    engine = sa.create_engine(cell.url, isolation_level="AUTOCOMMIT")
    with engine.connect() as connection:
        scan, meter = ReadMeter(connection), ReadMeter(connection)
        scan.execute(sa.select(sa.func.count()).where(instances.c.launched_on.is_(None)))
        reader: Any = meter
        found = reconciliation.list_idle_page(reader, None)
        assert [row.uuid for row in found] == [row.uuid for row in made[DELETED:]]
        assert meter.cost < scan.cost / 10, meter.texts
        for place, row in enumerate(found):
            assert reconciliation.list_idle_page(reader, row) == found[place + 1 :]
    engine.dispose()


def test_a_look_at_a_host_reads_only_its_own_servers(cell: Database) -> None:
    others = [server(f"s{number}", host=f"h{number % 100}", deleted=number % 2 == 0) for number in range(DELETED)]
    own = server("own", host="here", task_state=None, network_info=[{"id": "port"}])
    insert(cell, [*others, own])
    analyse(cell, "instances")
    engine = sa.create_engine(cell.url, isolation_level="AUTOCOMMIT")
    with engine.connect() as connection:
        scan, meter = ReadMeter(connection), ReadMeter(connection)
        scan.execute(sa.select(sa.func.count()).where(instances.c.launched_on.is_(None)))
        reader: Any = meter
        assert [row.uuid for row in reconciliation.list_idle_on_hosts(reader, ["here"])] == [own.uuid]
        assert reconciliation.list_ports_on_hosts(reader, ["here"]) == [(own.uuid, "here", ("port",))]
        assert meter.cost < scan.cost / 10, meter.texts
    engine.dispose()


def test_a_look_at_all_mappings_reads_none_of_deleted_servers(api: Database) -> None:
    same = {"cell_uuid": ids.new_uuid(), "project_id": "p", "user_id": "u", "created_at": START}
    made = [{**same, "instance_uuid": ids.new_uuid(), "queued_for_delete": n < DELETED} for n in range(DELETED + 9)]
    with api.write() as connection:
        connection.execute(sa.insert(instance_mappings), made)
    if api.dialect != "sqlite":  # nothing gathers statistics there
        analyse(api, "instance_mappings")
    engine = sa.create_engine(api.url, isolation_level="AUTOCOMMIT")
    with engine.connect() as connection:
        scan, meter = ReadMeter(connection), ReadMeter(connection)
        scan.execute(sa.select(sa.func.count()).where(instance_mappings.c.vcpus == 0))
        reader: Any = meter
        assert len(reconciliation.list_mapping_page(reader, 0)) == 9
        assert [row.missing.instances for row in quota_usage.find_drift(reader)] == [9, 9]
        assert meter.cost < scan.cost / 5, meter.texts
    engine.dispose()
