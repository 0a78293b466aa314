"""The recorded hosts of server group members, used to enforce group policies across cells.

The records are in the API database, which the schedulers and conductors of all cells share. Before a member is placed
on a host, `reserve` checks the policy and records the host. It does both in one transaction, under the group's lock.
`release` deletes the record. A member that is being migrated has two hosts.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from kilonova.cells.cell_databases import CELL0, Cells, Databases
from kilonova.core.errors import Unavailable
from kilonova.core.scheduling.group_policy import MOVING, HostRefused, find_uncertain_hosts, objection
from kilonova.db.queries import cell_mappings, reconciliation, servers
from kilonova.db.queries import group_hosts as queries
from kilonova.db.queries.group_hosts import GroupRow, MemberHost
from kilonova.sql.engine import Database
from kilonova.sql.error_kinds import is_unreachable


class GroupMembersUnavailable(Unavailable):
    """A cell that may have members of the group cannot be read."""

    code = "group_members_unknown"
    message = "Cell {cell} cannot be read, and servers of group {group} may be in it."
    is_outage = True


def list_member_hosts(databases: Databases, group: str) -> set[MemberHost]:
    """Return a group's (member, host) pairs; empty for a deleted group. Raises GroupMembersUnavailable."""
    with databases.api.read() as connection:
        row = queries.get_group(connection, group)
        if row is None or row.recorded:
            return queries.list_member_hosts(connection, row.id) if row is not None else set()
    return _read_from_cells(databases, group, row)


def reserve(
    databases: Databases, group: str, hosts_by_server: Mapping[str, str], failed_hosts: Collection[str] = ()
) -> None:
    """Record new hosts for members of a server group, all or none, if the group's policy allows them.

    failed_hosts: hosts whose members do not count.

    Does nothing for a host that is already recorded, or for a deleted group. Raises HostRefused if the policy forbids a
    host, and GroupMembersUnavailable.
    """
    current = list_member_hosts(databases, group)
    with databases.api.write() as connection:
        row = queries.get_group(connection, group, lock=True)
        if row is None:
            return
        recorded = queries.list_member_hosts(connection, row.id)
        if not row.recorded:
            queries.add(connection, row.id, current - recorded)
            queries.mark_recorded(connection, row.id)
            recorded |= current
        new = set(hosts_by_server.items()) - recorded
        for server, host in sorted(new):
            others = [(member, used) for member, used in recorded if member != server and used not in failed_hosts]
            reason = objection(row.policy, row.most, [used for _, used in others], host)
            if reason or host in find_uncertain_hosts(row.policy, others):
                raise HostRefused(policy=row.policy, group=group, host=host, reason=reason or MOVING)
            recorded.add((server, host))
        queries.add(connection, row.id, new)


def release(api: Database, members: Collection[str]) -> None:
    """Delete the recorded hosts of these server group members. Servers that are in no group are ignored."""
    if members:
        with api.write() as connection:
            queries.release(connection, members)


def correct(api: Database, group: str, server: str, hosts: Collection[str]) -> None:
    """Replace a server group member's recorded hosts with its actual hosts, without checking the group's policy."""
    with api.write() as connection:
        row = queries.get_group(connection, group, lock=True)
        queries.release(connection, [server])
        if row is not None:
            queries.add(connection, row.id, [(server, host) for host in hosts])


class Difference(NamedTuple):
    """A group member whose recorded hosts differ from its actual hosts."""

    group: str
    server: str
    recorded: frozenset[str]
    actual: frozenset[str]


def find_differences(cells: Cells) -> list[Difference]:
    """Return the members of all server groups whose recorded hosts differ from their actual hosts."""
    mismatches: list[Difference] = []
    after = 0
    while True:
        with cells.api.read() as connection:
            batch = queries.list_member_page(connection, after)
        if not batch:
            return mismatches
        after = batch[-1][0]
        mismatches += compare(cells, {server: group for _, server, group in batch})


def compare(cells: Cells, members: Mapping[str, str]) -> list[Difference]:
    """Return the server group members whose recorded hosts differ from their hosts in the cell databases.

    members: maps each server to its group. Servers that are being created or moved, or that have a workflow, are
    skipped.
    """
    uuids = list(members)
    with cells.api.read() as connection:
        recorded = queries.list_for_servers(connection, uuids)
        busy = reconciliation.find_unscheduled(connection, uuids)
    actual: set[MemberHost] = set()
    for cell in cells.list_all():
        with cell.database.read() as connection:
            states = reconciliation.get_server_states(connection, uuids)
            busy |= reconciliation.find_migrating_servers(connection, uuids)
        busy |= {server for server, row in states.items() if row.attended}
        actual |= {(server, row.host) for server, row in states.items() if row.host is not None and not row.deleted}
    return [
        Difference(members[server], server, _get_hosts(server, recorded), _get_hosts(server, actual))
        for server in sorted({server for server, _ in recorded ^ actual} - busy)
    ]


def apply(api: Database, mismatches: Iterable[Difference]) -> None:
    """Correct the recorded hosts of server group members, without checking the groups' policies.

    mismatches: the result of `compare`. Records that have changed since then are skipped.
    """
    for group, server, recorded, actual in mismatches:
        with api.write() as connection:
            row = queries.get_group(connection, group, lock=True)
            if row is not None and _get_hosts(server, queries.list_for_servers(connection, [server])) == recorded:
                queries.release(connection, [server])
                queries.add(connection, row.id, [(server, host) for host in actual])


def _get_hosts(server: str, pairs: Iterable[MemberHost]) -> frozenset[str]:
    return frozenset(host for member, host in pairs if member == server)


def _read_from_cells(databases: Databases, group: str, row: GroupRow) -> set[MemberHost]:
    """Read a group's (member, host) pairs from the cells, for groups created before hosts were recorded."""
    with databases.api.read() as connection:
        members = queries.list_members(connection, row.id)
    pairs: set[MemberHost] = set()
    for cell in cell_mappings.list_all(databases.api):
        if cell.uuid == CELL0:
            continue
        try:
            hosts = servers.get_hosts(databases.database(cell.uuid), members)
        except Exception as error:
            if not is_unreachable(error):
                raise
            raise GroupMembersUnavailable(cell=cell.name or cell.uuid, group=group) from error
        pairs |= {(server, host) for server, host in hosts.items() if host is not None}
    return pairs
