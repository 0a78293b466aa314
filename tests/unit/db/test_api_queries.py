"""API database queries for aggregates, flavors, server groups, quotas and build requests."""

from __future__ import annotations

from datetime import timedelta

import pytest
import sqlalchemy as sa

from kilonova.core import clock, ids
from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.core.server import ServerExtra
from kilonova.db.api_schema import instance_mappings
from kilonova.db.queries import (
    aggregates,
    build_requests,
    flavors,
    quota_usage,
    quotas,
    reconciliation,
    server_groups,
    zones,
)
from kilonova.db.queries.build_requests import BuildRequest
from kilonova.db.queries.flavors import FlavorFilter
from kilonova.db.queries.quota_usage import Usage
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import NewWorkflow
from kilonova.sql.engine import Database
from kilonova.sql.upsert import is_duplicate
from tests.unit.db.sample_rows import server


def test_an_aggregate_is_renamed_filled_emptied_and_removed(api: Database) -> None:
    with api.write() as connection:
        east, west = (aggregates.insert(connection, ids.new_uuid(), name) for name in ("east", "west"))
        aggregates.add_host(connection, east, "h1")
        aggregates.add_host(connection, east, "h2")
        aggregates.set_metadata(connection, east, {"availability_zone": "east", "ssd": "true"})
        aggregates.set_metadata(connection, east, {"ssd": None, "more": "x"})
        aggregates.rename(connection, west, "north")
    with pytest.raises(sa.exc.IntegrityError) as twice, api.write() as connection:
        aggregates.rename(connection, west, "east")
    assert is_duplicate(twice.value)
    first, second = aggregates.list_all(api)
    assert (first.name, first.hosts, first.zone) == ("east", ("h1", "h2"), "east")
    assert dict(first.metadata) == {"availability_zone": "east", "more": "x"}
    assert (second.name, second.hosts) == ("north", ())
    assert aggregates.list_ids_for_host(api, "h2") == [east]
    assert (zones.get_all_by_host(api), zones.get_for_host(api, "h3")) == ({"h1": "east", "h2": "east"}, None)
    with api.write() as connection:
        assert not aggregates.delete(connection, east)
        assert aggregates.remove_host(connection, east, "h1")
        assert not aggregates.remove_host(connection, east, "h1")
        assert aggregates.delete(connection, west)
        assert not aggregates.delete(connection, west)


def flavor(api: Database, name: str, **changes: object) -> int:
    row = {"name": name, "flavorid": name, "memory_mb": 64, "root_gb": 1, "vcpus": 1} | changes
    with api.write() as connection:
        return flavors.insert(connection, row)


def test_a_private_flavor_is_seen_by_those_whom_it_is_granted_to(api: Database) -> None:
    flavor(api, "public")
    private = flavor(api, "private", is_public=False)
    with api.write() as connection:
        flavors.grant(connection, private, "p")
    with pytest.raises(sa.exc.IntegrityError) as twice, api.write() as connection:
        flavors.grant(connection, private, "p")
    assert is_duplicate(twice.value)

    def seen(public: bool | None, project: str | None = None) -> list[str]:
        return [row.name for row in flavors.list_page(api, FlavorFilter(public=public, project=project), 9, None)]

    assert (seen(True), seen(False), seen(None)) == (["public"], ["private"], ["private", "public"])
    assert (seen(True, "p"), seen(True, "q")) == (["private", "public"], ["public"])
    assert flavors.list_projects(api, private) == ["p"]
    with api.write() as connection:
        assert flavors.revoke(connection, private, "p")
        assert not flavors.revoke(connection, private, "p")


def test_a_flavor_changes_under_its_lock_and_takes_its_specs_along(api: Database) -> None:
    number = flavor(api, "f", memory_mb=512)
    with api.write() as connection:
        assert flavors.lock(connection, number)
        flavors.set_specs(connection, number, {"a": "1", "b": "2"})
        flavors.set_specs(connection, number, {"b": "3"})
        flavors.set_description(connection, number, "words")
        assert flavors.delete_spec(connection, number, "a")
        assert not flavors.delete_spec(connection, number, "a")
    found = flavors.get(api, "f")
    assert found is not None
    assert (found.extra_specs, found.description, found.disabled) == ({"b": "3"}, "words", False)
    with api.write() as connection:
        flavors.delete(connection, number)
        assert not flavors.lock(connection, number)
    assert (flavors.get(api, "f"), flavors.any_exist(api)) == (None, False)


@pytest.mark.parametrize("descending", [False, True])
def test_flavors_come_in_pages_by_any_column(api: Database, descending: bool) -> None:
    for number, ram in enumerate((64, 32, 64)):
        flavor(api, f"f{number}", memory_mb=ram)
    wanted = FlavorFilter(sort="memory_mb", descending=descending, min_ram=32)
    whole = flavors.list_page(api, wanted, 9, None)
    assert [row.name for row in whole] == (["f0", "f2", "f1"] if descending else ["f1", "f0", "f2"])
    assert flavors.list_page(api, wanted, 1, whole[0]) == whole[1:2]


def test_a_group_of_servers_counts_its_members_and_goes_with_them(api: Database) -> None:
    one, two = ids.new_uuid(), ids.new_uuid()
    with api.write() as connection:
        server_groups.insert(connection, one, "g", "anti-affinity", '{"max_server_per_host": 2}', "p", "u")
        server_groups.insert(connection, two, "g", "affinity", "{}", "q", "u")
        server_groups.add(connection, one, ["s2", "s1"])
        connection.execute(
            instance_mappings.insert(),
            [
                {
                    "instance_uuid": server,
                    "project_id": "p",
                    "user_id": "u",
                    "queued_for_delete": server == "s2",
                    "vcpus": 1,
                    "memory_mb": 1,
                }
                for server in ("s1", "s2")
            ],
        )
        assert [server_groups.count_members(connection, one, user) for user in ("u", "another")] == [1, 0]
        assert server_groups.count_for_project(connection, "p") == 1
    found = server_groups.get(api, one)
    assert found is not None
    assert (found.policy, found.rules) == ("anti-affinity", '{"max_server_per_host": 2}')
    assert server_groups.list_members(api, found.id) == ["s2", "s1"]
    assert server_groups.get_members_by_group(api, [found.id]) == {found.id: ["s2", "s1"]}
    assert (server_groups.find_for_server(api, "s1"), server_groups.find_for_server(api, "s3")) == (one, None)
    assert [row.uuid for row in server_groups.list_all(api, None)] == [one, two]
    assert [row.uuid for row in server_groups.list_all(api, "q")] == [two]
    with api.write() as connection:
        assert server_groups.delete(connection, one)
        assert not server_groups.delete(connection, one)
    assert server_groups.find_for_server(api, "s1") is None


def test_limits_of_projects_users_and_classes_are_set_changed_and_dropped(api: Database) -> None:
    with api.write() as connection:
        for number in (1, 2):
            quotas.lock(connection, "p")
            quotas.set_limits(connection, "p", {"cores": number, "ram": 10})
            quotas.set_user_limits(connection, "p", "u", {"cores": number + 2})
            quotas.set_class_limits(connection, "default", {"cores": -number})
        assert quotas.get_limits(connection, "p") == {"cores": 2, "ram": 10}
        assert quotas.get_user_limits(connection, "p", "u") == {"cores": 4}
        assert quotas.get_class_limits(connection, "default") == {"cores": -2}
        quotas.delete_user_limits(connection, "p", "u")
        assert quotas.get_user_limits(connection, "p", "u") == {}
        quotas.set_user_limits(connection, "p", "u", {"cores": 1})
        quotas.delete_limits(connection, "p")
        assert (quotas.get_limits(connection, "p"), quotas.get_user_limits(connection, "p", "u")) == ({}, {})


FLAVOR = FlavorSpec(id=1, flavorid="f", name="f", memory_mb=64, vcpus=2, root_gb=1)


def waiting(api: Database, count: int) -> list[BuildRequest]:
    """Servers of one request that have no cell yet."""
    made = [BuildRequest(server("s", vcpus=2, memory_mb=64), ServerExtra(), [], ["red"]) for _ in range(count)]
    with api.write() as connection:
        build_requests.insert(connection, made, RequestSpec("p", "u", FLAVOR))
    return made


def test_a_server_without_a_cell_is_counted_changed_and_cancelled(api: Database) -> None:
    made = waiting(api, 2)
    first, second = (request.server.uuid for request in made)
    with api.write() as connection:
        assert quota_usage.get(connection, "p") == Usage(2, 4, 128)
        assert quota_usage.get(connection, "p", "other") == Usage(0, 0, 0)
        assert build_requests.replace(connection, BuildRequest(made[0].server, ServerExtra(user_data="x"), [], []))
        build_requests.set_spec(connection, first, RequestSpec("p", "u", FLAVOR, num_instances=7))
    changed = build_requests.get(api, first)
    assert changed is not None
    assert (changed.extra.user_data, changed.tags) == ("x", [])
    assert build_requests.get_specs(api, [first])[first].num_instances == 7
    assert [one.server.uuid for one in build_requests.list_pending(api, "p")] == [second, first]
    with api.write() as connection:
        assert build_requests.delete_request(connection, first)
        assert not build_requests.delete_request(connection, first)
        build_requests.queue_delete(connection, second)
        assert quota_usage.get(connection, "p") == Usage(1, 2, 64)
        assert build_requests.set_cell(connection, first, ids.new_uuid())
        assert not build_requests.set_cell(connection, first, ids.new_uuid())
    assert build_requests.find_deleted(api, [first, second, "none"]) == [second, "none"]


def test_requests_that_wait_for_a_cell_and_running_boots_are_listed(api: Database) -> None:
    made = [one.server.uuid for one in waiting(api, 2)]
    with api.write() as connection:
        params = {"servers": made}
        assert journal.insert(connection, journal.API, NewWorkflow(ids.new_uuid(), "boot", made[0], params, {}))
    with api.read() as connection:
        assert set(reconciliation.list_old_build_requests(connection, clock.utcnow() + timedelta(hours=1))) == set(made)
        assert reconciliation.list_old_build_requests(connection, clock.utcnow() - timedelta(hours=1)) == []
        assert reconciliation.find_unscheduled(connection, [*made, "none"]) == set(made)
        assert reconciliation.list_booting(connection) == set(made)
