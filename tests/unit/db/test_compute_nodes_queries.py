from __future__ import annotations

import pytest

from kilonova.core import clock
from kilonova.db.queries import cloud_overview, compute_nodes, hosts, services
from kilonova.sql.engine import Database
from tests.unit.db.sample_rows import node, nodes


@pytest.fixture
def full(cell: Database) -> Database:
    hosts.register(cell, "a1", 1, 74, nodes("h1", "h2", "h3", "x_1", "x%2"))
    return cell


def names(found: list[compute_nodes.ComputeNode]) -> list[str]:
    return [row.host for row in found]


def delete(cell: Database, host: str) -> None:
    with cell.write() as connection:
        services.delete_service(connection, services.find_service(connection, host, "nova-compute"))


def test_pages_follow_each_other_by_id(full: Database) -> None:
    with full.read() as connection:
        first = compute_nodes.list_nodes(connection, limit=2)
        assert names(first) == ["h1", "h2"]
        assert names(compute_nodes.list_nodes(connection, limit=2, after=first[-1].id)) == ["h3", "x_1"]
        assert compute_nodes.list_nodes(connection, limit=0) == []
        assert len(compute_nodes.list_nodes(connection)) == 5


def test_a_pattern_is_a_plain_substring(full: Database) -> None:
    with full.read() as connection:
        assert names(compute_nodes.search_nodes(connection, "h")) == ["h1", "h2", "h3"]
        assert names(compute_nodes.search_nodes(connection, "2.Exam")) == ["h2", "x%2"]
        assert names(compute_nodes.search_nodes(connection, "_")) == ["x_1"]
        assert names(compute_nodes.search_nodes(connection, "%")) == ["x%2"]
        assert compute_nodes.search_nodes(connection, "/") == []


def test_a_node_tells_its_documents_and_its_service(full: Database) -> None:
    with full.read() as connection:
        found = compute_nodes.list_for_hosts(connection, ["h2"])[0]
        assert compute_nodes.get_node(connection, found.id) == found == compute_nodes.get_node(connection, found.uuid)
        service = services.find_service(connection, "h2", "nova-compute")
        assert compute_nodes.get_node(connection, 2**31 - 1) is None
    assert found.cpu_info == {"arch": "x86_64"}
    assert found.supported_instances == [["x86_64", "fake", "hvm"]]
    assert (found.service_id, found.service_uuid) == (service.id, service.uuid)
    assert found.is_up(clock.utcnow(), 60)


def test_a_node_without_a_service_is_skipped_everywhere(full: Database) -> None:
    delete(full, "h2")
    with full.read() as connection:
        assert names(compute_nodes.list_nodes(connection)) == ["h1", "h3", "x_1", "x%2"]
        assert compute_nodes.list_for_hosts(connection, ["h2"]) == []
        assert compute_nodes.get_statistics(connection)["count"] == 4


def test_statistics_sum_the_enabled_nodes(full: Database) -> None:
    with full.write() as connection:
        disabled = services.find_service(connection, "h1", "nova-compute")
        services.set_disabled(connection, disabled.id, disabled=True)
    with full.read() as connection:
        sums = compute_nodes.get_statistics(connection)
    assert (sums["count"], sums["vcpus"], sums["memory_mb_used"], sums["free_disk_gb"]) == (4, 32, 2048, 400)


def test_statistics_of_nothing_are_zero(cell: Database) -> None:
    with cell.read() as connection:
        assert set(compute_nodes.get_statistics(connection).values()) == {0}


def test_failed_builds_are_counted_until_one_succeeds(full: Database) -> None:
    def failed() -> int:
        with full.read() as connection:
            return compute_nodes.list_for_hosts(connection, ["h1"])[0].failed_builds

    with full.write() as connection:
        compute_nodes.count_build(connection, "h1", failed=True)
        compute_nodes.count_build(connection, "h1", failed=True)
    assert failed() == 2
    hosts.register(full, "a1", 1, 74, [node("h1")])  # a report does not touch the count
    assert failed() == 2
    with full.write() as connection:
        compute_nodes.count_build(connection, "h1", failed=False)
    assert failed() == 0


def test_a_deleted_node_is_gone(full: Database) -> None:
    with full.write() as connection:
        assert compute_nodes.delete_node(connection, "h1")
        assert not compute_nodes.delete_node(connection, "h1")
    with full.read() as connection:
        assert len(compute_nodes.list_nodes(connection)) == 4


def test_the_map_reads_hosts_and_notices_a_disabled_service(full: Database) -> None:
    with full.write() as connection:
        before = cloud_overview.get_change_markers(connection)
        services.set_disabled(connection, services.find_service(connection, "h1", "nova-compute").id, disabled=True)
        assert cloud_overview.get_change_markers(connection) != before
        assert [row.name for row in cloud_overview.list_hosts(connection) if row.disabled and row.last_seen] == ["h1"]
        assert (
            cloud_overview.list_servers(connection, ["h1"], 10) == cloud_overview.list_servers(connection, [], 10) == []
        )
