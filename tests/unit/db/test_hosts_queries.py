from __future__ import annotations

import pytest
import sqlalchemy as sa

from kilonova.core import clock, ids
from kilonova.db.cell_schema import agents, compute_nodes, services
from kilonova.db.queries import heartbeats, hosts
from kilonova.db.queries.services import list_services, set_disabled
from kilonova.sql.engine import Database
from tests.sql_statements import recorded
from tests.unit.conftest import CELL
from tests.unit.db.sample_rows import node, nodes


def count(cell: Database, table: sa.Table) -> int:
    with cell.read() as connection:
        return int(connection.execute(sa.select(sa.func.count()).select_from(table)).scalar_one())


def test_registering_makes_the_agent_a_service_and_a_node_for_each_host(cell: Database) -> None:
    done = hosts.register(cell, "a1", 7, 74, nodes("h1", "h2"))
    assert done == hosts.RegistrationResult(("h1", "h2"), (), ())
    assert (count(cell, agents), count(cell, services), count(cell, compute_nodes)) == (1, 2, 2)
    with cell.read() as connection:
        service = list_services(connection)[0]
    assert (service.host, service.binary, service.topic, service.agent, service.version) == (
        "h1",
        "nova-compute",
        "compute",
        "a1",
        74,
    )


def test_registering_again_changes_rows_and_adds_none(cell: Database) -> None:
    hosts.register(cell, "a1", 7, 74, nodes("h1", "h2"))
    done = hosts.register(cell, "a1", 7, 74, [node("h1", vcpus_used=5), *nodes("h3")])
    assert done.new == ("h3",)
    with cell.read() as connection:
        query = sa.select(compute_nodes.c.host, compute_nodes.c.vcpus_used).order_by(compute_nodes.c.host)
        rows = connection.execute(query).all()
    assert [tuple(row) for row in rows] == [("h1", 5), ("h2", 0), ("h3", 0)]


def test_a_host_that_comes_with_another_agent_belongs_to_it(cell: Database) -> None:
    hosts.register(cell, "a1", 1, 73, nodes("h1"))
    assert hosts.register(cell, "a2", 1, 74, nodes("h1")).new == ()
    with cell.read() as connection:
        found = hosts.find_agent(connection, "h1", 60)
        assert list_services(connection)[0].version == 74
    assert found is not None
    assert found.agent == "a2"


def test_a_host_cannot_be_taken_over_until_its_agent_is_down(cell: Database, fake_clock) -> None:
    hosts.register(cell, "a1", 1, 74, nodes("h1"))
    fake_clock.seconds = 60
    heartbeats.record_heartbeat(cell, "a1", 1)
    fake_clock.seconds = 119
    done = hosts.register(cell, "a2", 1, 74, nodes("h1", "h2"), down_time=60)
    assert (done.new, done.refused, done.others) == (("h2",), ("h1",), (("h1", "a1"),))
    with cell.read() as connection:
        assert hosts.find_agent(connection, "h1", 60) == hosts.HostAgent("a1", 1, True, alive=True)
    fake_clock.seconds = 121
    done = hosts.register(cell, "a2", 1, 74, nodes("h1", "h2"), down_time=60)
    assert (done.new, done.refused, done.others) == ((), (), ())
    with cell.read() as connection:
        assert hosts.find_agent(connection, "h1", 60) == hosts.HostAgent("a2", 1, True, alive=True)


def test_a_node_keeps_its_uuid_and_its_host_for_life(cell: Database) -> None:
    hosts.register(cell, "a1", 1, 74, nodes("h1", "h2"))
    stranger, renamed = node("h1", uuid=ids.new_uuid(), vcpus=99), node("h9", uuid=node("h2")["uuid"])
    done = hosts.register(cell, "a1", 1, 74, [stranger, renamed, node("h3")])
    assert done == hosts.RegistrationResult(("h3",), (), ("h1", "h9"))
    assert (count(cell, services), count(cell, compute_nodes)) == (3, 3)
    with cell.read() as connection:
        assert connection.execute(sa.select(sa.func.max(compute_nodes.c.vcpus))).scalar() == 8


def test_registering_says_which_hosts_are_disabled(cell: Database) -> None:
    hosts.register(cell, "a1", 1, 74, nodes("h1", "h2", "h3"))
    with cell.write() as connection:
        for service in list_services(connection)[1:]:
            set_disabled(connection, service.id, disabled=True, reason="maintenance")
    assert hosts.register(cell, "a1", 1, 74, nodes("h1", "h2")).disabled == ("h2",)
    with cell.read() as connection:
        assert hosts.list_disabled_hosts(connection, "a1") == ("h2", "h3")
        assert hosts.list_disabled_hosts(connection, "a2") == ()


def test_a_heartbeat_is_one_statement_whatever_the_number_of_hosts(cell: Database) -> None:
    hosts.register(cell, "a1", 1, 74, nodes(*(f"h{number}" for number in range(50))))
    with recorded(cell) as statements:
        assert heartbeats.record_heartbeat(cell, "a1", 1) == heartbeats.HeartbeatResult(True)
    assert statements.verbs == ["UPDATE", "COMMIT"]


def test_a_heartbeat_of_a_new_epoch_is_a_restart_and_of_an_old_epoch_is_refused(cell: Database) -> None:
    assert heartbeats.record_heartbeat(cell, "a1", 5) == heartbeats.HeartbeatResult(False)
    hosts.register(cell, "a1", 5, 74, nodes("h1", "h2"))
    assert heartbeats.record_heartbeat(cell, "a1", 6) == heartbeats.HeartbeatResult(True, True)
    assert heartbeats.record_heartbeat(cell, "a1", 6) == heartbeats.HeartbeatResult(True)
    with pytest.raises(hosts.AgentSuperseded):
        heartbeats.record_heartbeat(cell, "a1", 5)
    with pytest.raises(hosts.AgentSuperseded):
        hosts.register(cell, "a1", 5, 74, nodes("h3"))
    assert count(cell, services) == 2


@pytest.mark.parametrize("names", [{"h1", "h2"}, {"h1"}, {"h1", "h3"}, {"h1", "h2", "h3"}, set()])
def test_an_agent_keeps_exactly_the_hosts_that_it_names(cell: Database, names) -> None:
    hosts.register(cell, "a1", 1, 74, nodes("h1", "h2"))
    hosts.register(cell, "a2", 1, 74, nodes("h3"))
    assert hosts.release_other_hosts(cell, "a1", names) == (names == {"h1", "h2"})
    with cell.read() as connection:
        agents = {row.host: row.agent for row in list_services(connection) if row.agent}
    assert agents == dict.fromkeys(names, "a1") | {"h3": "a2"}


def test_hosts_that_an_agent_no_longer_has_are_taken_from_it_and_go_down(cell: Database, fake_clock) -> None:
    hosts.register(cell, "a1", 1, 74, nodes("h1", "h2"))
    assert hosts.check_host_count(cell, "a1", 2)
    fake_clock.seconds = 30
    assert not hosts.check_host_count(cell, "a1", 1)
    assert hosts.register(cell, "a1", 1, 74, nodes("h1")).new == ()
    assert hosts.check_host_count(cell, "a1", 1)
    fake_clock.seconds = 95
    heartbeats.record_heartbeat(cell, "a1", 1)
    with cell.read() as connection:
        up = {row.host: row.is_up(clock.utcnow(), 60) for row in list_services(connection)}
    assert up == {"h1": True, "h2": False}


def test_the_agent_of_a_host_is_up_while_it_sends_heartbeats(cell: Database, fake_clock) -> None:
    hosts.register(cell, "a1", 5, 74, nodes("h1"))
    with cell.read() as connection:
        assert hosts.find_agent(connection, "h1", 60) == hosts.HostAgent("a1", 5, True, alive=True)
        fake_clock.seconds = 61
        assert hosts.find_agent(connection, "h1", 60) == hosts.HostAgent("a1", 5, False, alive=False)
        assert hosts.find_agent(connection, "elsewhere", 60) is None


def test_the_directory_answers_from_its_cache_for_some_seconds(cell: Database, fake_clock) -> None:
    directory = hosts.AgentDirectory(lambda: (cell,), 60)
    assert directory.find_agent("h1") is None
    hosts.register(cell, "a1", 1, 74, nodes("h1"))
    assert directory.find_agent("h1") == hosts.HostAgent("a1", 1, True, alive=True)
    hosts.register(cell, "a2", 1, 74, nodes("h1"))
    assert directory.find_agent("h1") == hosts.HostAgent("a1", 1, True, alive=True)
    fake_clock.seconds = 11
    assert directory.find_agent("h1") == hosts.HostAgent("a2", 1, True, alive=True)
    hosts.register(cell, "a3", 1, 74, nodes("h1"))
    directory.clear_cache()
    assert directory.find_agent("h1") == hosts.HostAgent("a3", 1, True, alive=True)


def test_the_directory_sees_at_once_that_an_agent_is_up_again(cell: Database, fake_clock) -> None:
    hosts.register(cell, "a1", 1, 74, nodes("h1"))
    directory = hosts.AgentDirectory(lambda: (cell,), 60)
    fake_clock.seconds = 61
    assert not directory.find_agent("h1").up
    heartbeats.record_heartbeat(cell, "a1", 1)
    assert directory.find_agent("h1").up


def test_a_lookup_that_overlaps_a_restart_of_the_agent_is_not_cached(cell: Database) -> None:
    def restart_after_lookup(host: str) -> hosts.HostAgent | None:
        del directory._look_up
        found = directory._look_up(host)
        heartbeats.record_heartbeat(cell, "a1", 2)
        directory.clear_cache()
        return found

    hosts.register(cell, "a1", 1, 74, nodes("h1"))
    directory = hosts.AgentDirectory(lambda: (cell,), 60)
    directory._look_up = restart_after_lookup
    assert [directory.find_agent("h1").epoch for _ in range(2)] == [1, 2]


@pytest.mark.integration
def test_the_directory_finds_agents_while_another_cell_is_down(cell: Database) -> None:
    down = Database("postgresql://nobody@127.0.0.1:1/none")
    directory = hosts.AgentDirectory(lambda: (down, cell), 60)
    with pytest.raises(sa.exc.OperationalError):
        directory.find_agent("h1")  # it may be in the cell that is down
    hosts.register(cell, "a1", 1, 74, nodes("h1"))
    assert directory.find_agent("h1") == hosts.HostAgent("a1", 1, True, alive=True)


def test_hosts_are_mapped_once(api: Database) -> None:
    assert hosts.map_hosts(api, CELL, ["h1", "h2"]) == ("h1", "h2")
    assert hosts.map_hosts(api, CELL, ["h2", "h3"]) == ("h3",)
    with api.write() as connection:
        assert hosts.unmap_host(connection, "h1")
        assert not hosts.unmap_host(connection, "h1")
    with api.read() as connection:
        assert hosts.list_mappings(connection) == [("h2", CELL), ("h3", CELL)]
        assert hosts.get_cells(connection, ["h1", "h2"]) == {"h2": CELL}


def test_what_discovery_compares_are_the_nodes_of_the_cell(cell: Database) -> None:
    hosts.register(cell, "a1", 1, 74, nodes("h2", "h1"))
    with cell.read() as connection:
        assert hosts.list_cell_hosts(connection) == ["h2", "h1"]
