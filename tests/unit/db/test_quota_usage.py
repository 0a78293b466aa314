"""Quota usage follows the mappings of servers, stays exact when many change it at once, and is corrected when wrong."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec
import pytest
import sqlalchemy as sa

from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.core.server import ServerExtra
from kilonova.db.api_schema import instance_mappings, quota_usages
from kilonova.db.queries import build_requests, quota_usage
from kilonova.db.queries.build_requests import BuildRequest
from kilonova.db.queries.quota_usage import Usage
from kilonova.db.schema_sync import API_REVISIONS
from kilonova.sql import migrate
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from tests.unit.conftest import CELL
from tests.unit.db.sample_rows import server

SPEC = RequestSpec("p", "u", FlavorSpec(id=1, flavorid="f", name="f", memory_mb=64, vcpus=2, root_gb=1))
NOTHING = Usage(0, 0, 0)
LIMIT, CROWD = 5, 12


def insert(connection: Connection, user: str, count: int = 1, project: str = "p") -> list[str]:
    """Servers of one request, with two cores and 64 MiB each."""
    made = [server("s", vcpus=2, memory_mb=64, project_id=project, user_id=user) for _ in range(count)]
    build_requests.insert(connection, [BuildRequest(one, ServerExtra(), [], []) for one in made], SPEC)
    return [one.uuid for one in made]


def used(api: Database, *users: str) -> list[Usage]:
    """The usage of the project and of these users, which agrees with the mappings."""
    with api.read() as connection:
        assert quota_usage.find_drift(connection) == []
        return [quota_usage.get(connection, "p", user) for user in (quota_usage.ALL_USERS, *users)]


def test_a_server_counts_once_from_its_creation_until_its_deletion_begins(api: Database) -> None:
    with api.write() as connection:
        first, second = insert(connection, "u", 2)
        insert(connection, "v")
        insert(connection, "u", project="q")
    assert used(api, "u", "v", "w") == [Usage(3, 6, 192), Usage(2, 4, 128), Usage(1, 2, 64), NOTHING]
    for queued, expected in ((False, 2), (True, 1), (True, 1), (False, 2), (False, 2)):
        with api.write() as connection:
            build_requests.queue_delete(connection, first, queued=queued)
        assert used(api, "u")[1] == Usage(expected, 2 * expected, 64 * expected)
    for _ in range(2):
        with api.write() as connection:
            build_requests.queue_delete(connection, first)
            build_requests.delete_unscheduled(connection, first)
            build_requests.delete_unscheduled(connection, second)
        assert used(api, "u") == [Usage(1, 2, 64), NOTHING]
    with api.write() as connection:
        (moved,) = insert(connection, "u")
        build_requests.set_size(connection, moved, 5, 7)
    assert used(api, "u") == [Usage(2, 7, 71), Usage(1, 5, 7)]
    with api.write() as connection:
        build_requests.queue_delete(connection, moved)
        for uuid in (moved, first):
            build_requests.set_size(connection, uuid, 1, 1)
    assert used(api, "u") == [Usage(1, 2, 64), NOTHING]
    flavor = msgspec.to_builtins(SPEC.flavor)
    lost = server("s", vcpus=3, memory_mb=1, project_id="p", user_id="u", flavor=flavor)
    with api.write() as connection:
        build_requests.restore_mapping(connection, lost, [], CELL)
    assert used(api, "u") == [Usage(2, 5, 65), Usage(1, 3, 1)]


def at_once(work: Callable[[int], str]) -> Counter[str]:
    """How often each answer was given to a dozen threads."""
    with ThreadPoolExecutor(CROWD) as pool:
        return Counter(pool.map(work, range(CROWD)))


@pytest.mark.integration
@pytest.mark.parametrize("limit", [0, LIMIT])
def test_the_first_requests_of_a_project_come_at_once_and_do_not_exceed_its_quota(api: Database, limit: int) -> None:
    def create(number: int) -> str:
        try:
            with api.write() as connection:
                if quota_usage.lock(connection, "p").instances >= limit:
                    raise LookupError
                insert(connection, f"u{number % 3}")
        except LookupError:
            return "refused"
        return "created"

    assert at_once(create) == Counter(created=limit, refused=CROWD - limit)
    assert used(api) == [Usage(limit, 2 * limit, 64 * limit)]


@pytest.mark.integration
def test_creates_deletes_and_corrections_at_once_leave_the_usage_right(api: Database) -> None:
    with api.write() as connection:
        old = insert(connection, "u", CROWD)

    def change(number: int) -> str:
        for _ in range(3):
            with api.write() as connection:
                quota_usage.lock(connection, "p")
                (new,) = insert(connection, f"u{number % 3}")
            with api.write() as connection:
                assert quota_usage.repair(connection, "p") == []
            for uuid in (old[number], old[number - 1], new):
                with api.write() as connection:
                    build_requests.queue_delete(connection, uuid)
        return "done"

    assert at_once(change) == Counter(done=CROWD)
    assert used(api, "u", "u1") == [NOTHING] * 3


def test_wrong_and_missing_rows_are_found_and_corrected(api: Database) -> None:
    with api.write() as connection:
        insert(connection, "u", 2)
        insert(connection, "u", project="q")
        of_project = quota_usages.c.project_id == "p"
        connection.execute(sa.delete(quota_usages).where(of_project, quota_usages.c.user_id == "u"))
        connection.execute(sa.update(quota_usages).where(of_project).values(ram=7))
        quota_usage.add(connection, "gone", "u", Usage(1, 1, 1))
        wrong = quota_usage.find_drift(connection)
        assert [(row.project_id, row.user_id) for row in wrong] == [("gone", ""), ("gone", "u"), ("p", ""), ("p", "u")]
        assert wrong[2:] == [("p", "", (0, 0, 121)), ("p", "u", (2, 4, 128))]
        assert quota_usage.repair(connection, "p") == wrong[2:]
        assert quota_usage.repair(connection, "gone") == wrong[:2]
    assert used(api, "u") == [Usage(2, 4, 128)] * 2


def test_an_upgrade_counts_the_servers_that_are_there(tmp_path: Path) -> None:
    old = Database(f"sqlite:///{tmp_path}/old.db")
    migrate.upgrade(old, API_REVISIONS, "0004")
    rows = [("a", "p", "u", False), ("b", "p", "v", False), ("c", "p", "u", True), ("d", "q", "u", True)]
    names = ("instance_uuid", "project_id", "user_id", "queued_for_delete", "vcpus", "memory_mb")
    with old.write() as connection:
        connection.execute(instance_mappings.insert(), [dict(zip(names, (*row, 2, 64), strict=True)) for row in rows])
    migrate.upgrade(old, API_REVISIONS)
    assert used(old, "u", "v") == [Usage(2, 4, 128), Usage(1, 2, 64), Usage(1, 2, 64)]
    old.dispose()
