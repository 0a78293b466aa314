"""No filter or sort key makes a server list read all servers; its reads are compared with a full scan."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any, Final

import pytest
import sqlalchemy as sa

from kilonova.api.compute.server_schemas import EFFECTIVE_SORT_KEYS
from kilonova.compute.servers import listing
from kilonova.core.server import Server
from kilonova.db import cell_schema
from kilonova.db.cell_schema import instance_addresses, instances, tags
from kilonova.db.queries.listing import server_lists, server_search
from kilonova.db.queries.listing.server_filters import ServerFilter
from kilonova.db.queries.listing.server_lists import Order
from kilonova.db.queries.servers import FIELDS
from kilonova.sql.engine import Database
from tests.databases import DatabasePool
from tests.query_cost import ReadMeter, analyse
from tests.unit.db.sample_rows import server

pytestmark = pytest.mark.slow
SERVERS: Final = 10_000
START: Final = datetime(2026, 1, 1)
PAGE: Final = 20
SORT_KEYS: Final = sorted(EFFECTIVE_SORT_KEYS.since.keys() - {"locked"})
SEARCHED: Final = {"launch_index", "created_at", "launched_at", "terminated_at"}
"""Columns that are no text: every filter on them searches."""


def a_server(number: int) -> Server:
    """Most are alike, as in a cloud. Each value of the others is that of a hundred servers."""
    rare, when = number % 100 == 7, START + timedelta(seconds=number)
    return server(
        f"web-{number}",
        project_id="large" if number % 10 else f"small-{number % 50}",
        created_at=when,
        updated_at=when + timedelta(seconds=9) if number % 3 else None,
        host=f"h{number % 100}",
        node=f"h{number % 100}",
        deleted=number % 5 == 4,
        flavor={"extra_specs": "x" * 1500},
        task_state="deleting" if rare else None,
        vm_state="error" if rare else "active",
        **(dict.fromkeys(("image_ref", "user_id", "key_name", "kernel_id", "ramdisk_id"), "rare") if rare else {}),
    )


@pytest.fixture(scope="module", params=["sqlite", "postgresql", "mariadb"])
def cloud(shared: DatabasePool, request: pytest.FixtureRequest) -> Iterator[Database]:
    """A cell with many servers and fresh statistics."""
    database = shared.empty(request.param, "cell", cell_schema.metadata)
    made = [a_server(number) for number in range(SERVERS)]
    living = [row.uuid for row in made if not row.deleted]
    with database.write() as connection:
        columns = [name for name in FIELDS if name != "id"]
        connection.execute(sa.insert(instances), [{name: getattr(row, name) for name in columns} for row in made])
        rows: list[dict[str, Any]] = [
            {"instance_uuid": uuid, "address": f"10.0.{number >> 8}.{number & 255}", "version": 4}
            for number, uuid in enumerate(living)
        ]
        connection.execute(sa.insert(instance_addresses), rows)
        rows = [{"resource_id": uuid, "tag": "rare"} for uuid in living[::100]]
        connection.execute(sa.insert(tags), rows)
    analyse(database, "instances", "instance_addresses", "tags")
    yield database
    shared.empty(request.param, "cell", cell_schema.metadata)


@pytest.fixture
def least(cloud: Database, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., None]]:
    """Fails for a list that reads a third of what a scan of all servers does."""
    monkeypatch.setattr(server_search, "MAX_SORTED", 5 * PAGE)
    engine = sa.create_engine(cloud.url, isolation_level="AUTOCOMMIT")
    with engine.connect() as connection:
        scan = ReadMeter(connection)
        scan.execute(sa.select(sa.func.count()).where(instances.c.launched_on.is_(None)))

        def check(wanted: ServerFilter, order: Order, marker: Server | None = None) -> None:
            meter: Any = ReadMeter(connection)
            server_lists.list_page(meter, wanted, order, PAGE, marker)
            assert meter.cost < scan.cost / 3, (scan.cost, "\n".join(meter.texts))

        yield check
    engine.dispose()


# -- the lists -----------------------------------------------------------------------------------------------------


def filters() -> Iterator[ServerFilter]:
    """Each filter of the API, with a value that few servers have."""
    rare = a_server(7)
    for column in (*listing._EXACT.values(), "instance_type_id"):
        yield ServerFilter(exact={column: [getattr(rare, column)]})
    for column in set(listing._REGEX.values()) - SEARCHED:
        yield ServerFilter(regex={column: f"^{getattr(rare, column) or 'none'}$"})
    yield ServerFilter(addresses={4: "10.0.3.7"})
    yield ServerFilter(addresses={6: "^fd00::1$"})
    yield ServerFilter(changed_since=START + timedelta(seconds=SERVERS - 9), deleted=None)
    yield ServerFilter(changed_before=START + timedelta(seconds=9), deleted=None)
    yield ServerFilter(deleted=True)
    for locked in (True, False):
        yield ServerFilter(locked=locked)
    yield ServerFilter(tags=["rare"])
    yield ServerFilter(tags_any=["rare", "none"])
    yield ServerFilter(not_tags=["rare"])
    yield ServerFilter(not_tags_any=["rare"])


def test_no_filter_makes_a_list_read_all_servers(least: Callable[..., None]) -> None:
    for wanted in filters():
        least(wanted, Order())
        least(replace(wanted, exact={"project_id": ["large"]} | wanted.exact), Order())


def test_no_sort_key_makes_a_page_read_all_servers(cloud: Database, least: Callable[..., None]) -> None:
    marker = server_lists.list_page(cloud, ServerFilter(), Order(), SERVERS // 2)[-1]
    for key in SORT_KEYS:
        least(ServerFilter(), Order(((key, False),)), marker)
        least(ServerFilter(exact={"project_id": ["large"]}), Order(((key, True),)))
