"""The volume service's quota usage counters stay exact on every database backend."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.embedded.volumes.app import make_app
from kilonova.embedded.volumes.tables import METADATA, USAGE
from kilonova.sql.engine import Database
from tests.databases import KINDS, DatabasePool
from tests.sql_statements import recorded


@pytest.fixture(params=KINDS)
def database(shared: DatabasePool, request: pytest.FixtureRequest) -> Database:
    return shared.empty(request.param, "volumes", METADATA)


def used(client: Any) -> tuple[int, int, int]:
    """The volumes, snapshots and GiB that the API shows as used."""
    found = client.ok("GET", f"/os-quota-sets/{client.project}?usage=True")["quota_set"]
    return found["volumes"]["in_use"], found["snapshots"]["in_use"], found["gigabytes"]["in_use"]


@pytest.mark.integration
def test_requests_at_once_neither_exceed_a_quota_nor_miscount(demo: Any, admin: Any) -> None:
    admin.ok("PUT", f"/os-quota-sets/{demo.project}", {"quota_set": {"volumes": 20, "gigabytes": 9}})

    def create_and_delete(number: int) -> int:
        status, document = demo.call("POST", "/volumes", {"volume": {"size": 2}})
        if status == 202 and number % 2:
            demo.ok("DELETE", f"/volumes/{document['volume']['id']}")
        return int(status)

    with ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(create_and_delete, range(24)))
    kept = len(demo.ok("GET", "/volumes")["volumes"])
    assert set(answers) == {202, 413}
    assert used(demo) == (kept, 0, 2 * kept)


def test_sizes_count_from_the_creation_until_the_deletion(demo: Any) -> None:
    volume = demo.make(size=2)["id"]
    for name in ("a", "b"):
        demo.ok("POST", "/snapshots", {"snapshot": {"volume_id": volume, "name": name}})
    assert demo.act(volume, "os-extend", new_size=5) == 202
    assert used(demo) == (1, 2, 9)
    demo.ok("DELETE", f"/snapshots/{demo.ok('GET', '/snapshots?name=a')['snapshots'][0]['id']}")
    assert used(demo) == (1, 1, 7)
    demo.ok("DELETE", f"/volumes/{volume}?cascade=true")
    assert used(demo) == (0, 0, 0)


def test_a_wrong_usage_is_corrected_when_the_service_starts(database: Database, demo: Any) -> None:
    volume = demo.make(size=2)["id"]
    demo.ok("POST", "/snapshots", {"snapshot": {"volume_id": volume}})
    with database.write() as c:
        c.execute(sa.update(USAGE.table).where(USAGE.table.c.resource == "gigabytes").values(used=99))
        c.execute(sa.delete(USAGE.table).where(USAGE.table.c.resource == "snapshots"))
    assert used(demo) == (1, 0, 99)
    make_app(database, images=lambda ctx, key: {})
    assert used(demo) == (1, 1, 4)


def test_a_new_volume_adds_up_none_of_the_others_of_its_project(database: Database, demo: Any) -> None:
    with recorded(database) as made:
        demo.make()
    assert [text for text in made.texts if "count(" in text.lower() or "sum(" in text.lower()] == []
