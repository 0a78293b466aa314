"""Host reservations of server groups: policies hold under concurrency, and older groups' members count."""

from __future__ import annotations

import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

import pytest
import sqlalchemy as sa

from kilonova.cells import group_hosts
from kilonova.cells.group_hosts import GroupMembersUnavailable
from kilonova.core import ids, json
from kilonova.core.scheduling.group_policy import HostRefused
from kilonova.core.server import ServerExtra
from kilonova.db.api_schema import instance_groups, instance_mappings
from kilonova.db.queries import group_hosts as queries
from kilonova.db.queries import server_groups, servers
from kilonova.db.queries.group_hosts import MemberHost
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.sql.open_transaction import in_transaction
from tests.unit.conftest import CELL
from tests.unit.db.sample_rows import server

AT_ONCE = 4


@dataclass
class Region:
    """Both databases, as a scheduler or conductor has them."""

    api: Database
    cell: Database

    def database(self, name: str) -> Database:
        assert name == CELL
        return self.cell

    def group(self, policy: str, **rules: int) -> str:
        """A new group."""
        uuid = ids.new_uuid()
        with self.api.write() as connection:
            server_groups.insert(connection, uuid, "g", policy, json.dump_str(rules), "p", "u")
        return uuid

    def member(self, group: str, host: str | None) -> str:
        """A server in a group, in its cell."""
        made = server("s", host=host)
        with self.cell.write() as connection:
            servers.insert(connection, made, ServerExtra())
        with self.api.write() as connection:
            row = {
                "instance_uuid": made.uuid,
                "cell_uuid": CELL,
                "project_id": "p",
                "user_id": "u",
                "vcpus": 1,
                "memory_mb": 1,
            }
            connection.execute(instance_mappings.insert(), row)
            server_groups.add(connection, group, [made.uuid])
        return made.uuid

    def take(self, group: str, host: str, member: str = "") -> bool:
        """Try to reserve a host for a group member; return whether it succeeded."""
        try:
            group_hosts.reserve(self, group, {member or ids.new_uuid(): host})
        except HostRefused:
            return False
        return True


@pytest.fixture
def region(api: Database, cell: Database) -> Region:
    return Region(api, cell)


def reserve_concurrently(region: Region, group: str, hosts: list[str]) -> Counter[str]:
    """Reserve hosts for several servers concurrently; return the number of reservations per host."""
    all_have_looked, look = threading.Barrier(len(hosts)), queries.list_member_hosts

    def look_together(connection: Connection, group_id: int) -> set[MemberHost]:
        found = look(connection, group_id)
        if in_transaction():
            with suppress(threading.BrokenBarrierError):  # one alone waits in vain, and the others no more
                all_have_looked.wait(0.5)
        return found

    with pytest.MonkeyPatch.context() as patch, ThreadPoolExecutor(len(hosts)) as threads:
        patch.setattr(queries, "list_member_hosts", look_together)
        taken = threads.map(partial(region.take, group), hosts)
        return Counter(host for host, got in zip(hosts, taken, strict=True) if got)


@pytest.mark.integration
@pytest.mark.parametrize("most", [1, 2])
def test_a_host_gets_no_more_members_than_allowed_however_many_come_at_once(region: Region, most: int) -> None:
    group = region.group("anti-affinity", **({} if most == 1 else {"max_server_per_host": most}))
    assert reserve_concurrently(region, group, ["a"] * AT_ONCE) == {"a": most}
    assert Counter(host for _, host in group_hosts.list_member_hosts(region, group)) == {"a": most}


@pytest.mark.integration
def test_members_that_are_to_be_together_agree_on_one_host(region: Region) -> None:
    group = region.group("affinity")
    got = reserve_concurrently(region, group, ["a", "b"] * (AT_ONCE // 2))
    assert list(got.values()) == [AT_ONCE // 2]


@pytest.mark.integration
def test_soft_policies_refuse_nothing(region: Region) -> None:
    for policy in ("soft-affinity", "soft-anti-affinity"):
        assert reserve_concurrently(region, region.group(policy), ["a", "a", "b"]) == {"a": 2, "b": 1}


def test_servers_of_one_request_get_all_their_hosts_or_none(region: Region) -> None:
    group = region.group("anti-affinity")
    with pytest.raises(HostRefused, match=r"forbids host a: it has 1 of at most 1 members of the group"):
        group_hosts.reserve(region, group, {"one": "a", "two": "b", "three": "a"})
    assert group_hosts.list_member_hosts(region, group) == set()
    group_hosts.reserve(region, group, {"one": "a", "two": "b"})
    assert group_hosts.list_member_hosts(region, group) == {("one", "a"), ("two", "b")}


def test_a_host_is_taken_again_without_harm_and_free_when_it_is_given_back(region: Region) -> None:
    group = region.group("anti-affinity")
    assert region.take(group, "a", "one")
    assert region.take(group, "a", "one")
    assert not region.take(group, "a", "two")
    group_hosts.release(region.api, ["one"])
    assert region.take(group, "a", "two")


def test_a_server_that_moves_holds_both_hosts_and_is_in_nobodys_way_but_others(region: Region) -> None:
    group = region.group("anti-affinity")
    assert region.take(group, "a", "one")
    assert region.take(group, "b", "one")
    assert not region.take(group, "a")
    assert not region.take(group, "b")
    together = region.group("affinity")
    assert region.take(together, "a", "only")
    assert region.take(together, "b", "only")


def test_a_group_that_is_gone_asks_for_nothing_and_takes_its_hosts_along(region: Region) -> None:
    group = region.group("anti-affinity")
    assert region.take(group, "a", "one")
    with region.api.write() as connection:
        server_groups.delete(connection, group)
    assert region.take(group, "a", "two")
    assert group_hosts.list_member_hosts(region, group) == set()
    assert region.take(region.group("anti-affinity"), "a", "one")


@pytest.mark.integration
def test_members_of_a_group_older_than_the_table_count_from_the_first_look(region: Region) -> None:
    group = region.group("anti-affinity")
    there, _nowhere = region.member(group, "a"), region.member(group, None)
    with region.api.write() as connection:
        connection.execute(sa.update(instance_groups).values(hosts_recorded=None))
    assert group_hosts.list_member_hosts(region, group) == {(there, "a")}
    assert reserve_concurrently(region, group, ["a", "b", "b", "a"]) == {"b": 1}
    with region.api.read() as connection:
        assert connection.execute(sa.select(instance_groups.c.hosts_recorded)).scalars() == [True]
    assert {host for _, host in group_hosts.list_member_hosts(region, group)} == {"a", "b"}


@pytest.mark.integration
def test_an_older_group_whose_cell_does_not_answer_takes_nobody(region: Region) -> None:
    group = region.group("anti-affinity")
    region.member(group, "a")
    with region.api.write() as connection:
        connection.execute(sa.update(instance_groups).values(hosts_recorded=None))
    away = Region(region.api, Database("mysql+pymysql://nobody@127.0.0.1:9/none"))
    with pytest.raises(GroupMembersUnavailable, match="Cell cell1 cannot be read"):
        away.take(group, "b")
    assert region.take(group, "b")
