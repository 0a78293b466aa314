"""Server group policies hold and no host reservation leaks during failed builds, deletes and kills."""

from __future__ import annotations

from collections.abc import Callable

import pytest
import sqlalchemy as sa

from kilonova.core.server import Server
from kilonova.db import cell_schema
from kilonova.db.queries import decisions, servers
from tests.sql_statements import recorded
from tests.workflows.cloud import HOSTS, Cloud
from tests.workflows.invariants import assert_stable
from tests.workflows.scenarios import (
    boot,
    booted,
    delete_all_servers,
    remove,
    run_scenario,
    run_with_kills,
    server_group,
)

pytestmark = pytest.mark.slow(sample=2)
EVERYWHERE = {f"sim-000{n}" for n in range(1, HOSTS + 1)}


def failed_builds(cloud: Cloud) -> dict[str, int]:
    c = cell_schema.compute_nodes.c
    with cloud.files["cell1"].read() as connection:
        rows = connection.execute(sa.select(c.host, c.failed_builds)).all()
    return {host: count for host, count in rows if count}


def fail_first(cloud: Cloud, count: int) -> None:
    """Make the first `count` spawns fail, on whichever host they run."""
    spawn, left = cloud.driver.start, [count]

    def failing(host: str, guest: object, *, paused: bool = False) -> object:
        cloud.bad_hosts = {host} if left[0] > 0 else set()
        left[0] -= 1
        return spawn(host, guest, paused=paused)

    cloud.driver.start = failing


def test_of_two_servers_that_need_the_same_alternate_one_is_in_error_and_says_why(clouds: Callable[..., Cloud]) -> None:
    cloud = clouds(options={"scheduler.max_attempts": 2})
    fail_first(cloud, 2)
    of = server_group(cloud)
    alive = run_scenario(cloud, lambda cloud: boot(cloud, 2, hints={"group": [of]}))
    (there,) = (server for server in alive.values() if server.vm_state == "active")
    (lost,) = (server for server in alive.values() if server.vm_state == "error")
    fault = servers.get_faults(cloud.files["cell1"], [lost.uuid])[lost.uuid]
    assert fault.details is not None
    assert fault.message == (
        f"No valid host was found. The policy anti-affinity of server group {of} forbids the hosts that were left."
    )
    assert f"forbids {there.host}: it has 1 of at most 1 members of the group" in fault.details
    assert "The build failed on sim-000" in fault.details
    assert there.host not in failed_builds(cloud)
    assert sum(failed_builds(cloud).values()) == 2
    (number,) = decisions.list_ids_for_server(cloud.files["api"], lost.uuid, 5)
    decision = decisions.get(cloud.files["api"], number)
    assert decision is not None
    assert (decision.outcome, decision.explanation) == ("no_alternate", fault.details)
    assert [(row.name, row.before, row.after) for row in decision.rounds[0].filters] == [
        ("build", 2, 1),
        ("server group policy anti-affinity", 1, 0),
    ]
    delete_all_servers(cloud)


def test_a_forbidden_host_is_passed_over_for_the_next_alternate_and_has_failed_no_build(cloud: Cloud) -> None:
    fail_first(cloud, 2)
    of = server_group(cloud)
    alive = run_scenario(cloud, lambda cloud: boot(cloud, 2, hints={"group": [of]}))
    hosts = {server.host for server in alive.values()}
    assert {server.vm_state for server in alive.values()} == {"active"}
    assert len(hosts) == 2
    assert failed_builds(cloud) == dict.fromkeys(EVERYWHERE - hosts, 1)
    delete_all_servers(cloud)


def test_a_server_whose_host_fails_does_not_leave_those_it_is_to_be_with(cloud: Cloud) -> None:
    of = server_group(cloud, "affinity")
    (first,) = booted(cloud, hints={"group": [of]})
    home = assert_stable(cloud)[first].host
    cloud.bad_hosts = {str(home)}
    (second,) = (
        server
        for uuid, server in run_scenario(cloud, lambda cloud: boot(cloud, hints={"group": [of]})).items()
        if uuid != first
    )
    assert (second.vm_state, len(cloud.spawns)) == ("error", 2)
    delete_all_servers(cloud)


def test_a_preference_gives_way_to_a_host_that_works(cloud: Cloud) -> None:
    of = server_group(cloud, "soft-affinity")
    (first,) = booted(cloud, hints={"group": [of]})
    cloud.bad_hosts = {str(assert_stable(cloud)[first].host)}
    alive = run_scenario(cloud, lambda cloud: boot(cloud, hints={"group": [of]}))
    assert len({server.host for server in alive.values()}) == 2
    delete_all_servers(cloud)


def test_a_server_without_a_group_costs_no_statement_about_groups(cloud: Cloud) -> None:
    with recorded(*cloud.files.values()) as statements:
        fail_first(cloud, 1)
        (uuid,) = booted(cloud)
        remove(cloud, uuid)
        cloud.run()
    assert len(statements.texts) > 50
    assert [text for text in statements.texts if "instance_group" in text] == []


@pytest.mark.full
def test_boots_of_a_group_killed_anywhere_while_they_go_to_alternates_keep_apart(cloud: Cloud) -> None:
    hints = {"group": [server_group(cloud)]}

    def begin(cloud: Cloud) -> None:
        cloud.bad_hosts = {"sim-0001", "sim-0002"}
        boot(cloud, 2, hints=hints, networks="none")

    def expect(alive: dict[str, Server]) -> None:
        hosts = [server.host for server in alive.values() if server.host]
        assert len(set(hosts)) == len(hosts)

    run_with_kills(cloud, begin, expect=expect, whole=(True,), stride=3)
