"""Whether the protected servers would find new hosts if the fullest hosts failed together."""

from __future__ import annotations

from collections import Counter

import msgspec

from kilonova.cells.cell_databases import Cell
from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha import destinations, modes, plan, protection
from kilonova.compute.ha.destinations import Choice, Demand
from kilonova.compute.move_batches import takes_servers
from kilonova.core.context import Context
from kilonova.core.errors import Invalid
from kilonova.db.queries import move_planning, services
from kilonova.db.queries.hosts import COMPUTE
from kilonova.db.queries.move_batches import Member


class TooFewHosts(Invalid):
    """A request assumes the loss of more hosts than the cloud has."""

    code, message = "too_few_hosts", "Cannot lose {count} hosts: the cloud has {hosts}."


class LostHost(msgspec.Struct, frozen=True):
    """A host that is assumed to fail, with the sums of its servers and its mode of high availability."""

    host: str
    memory_mb: int
    vcpus: int
    mode: str


class Survival(msgspec.Struct, frozen=True):
    """The outcome of the loss of hosts for their protected servers.

    survives: each of them would get a new host.
    evacuated: those that would, in the order of their recovery.
    without_host: those that no remaining host accepts.
    missing: what these need together, by resource class.
    not_evacuable: those that could not be evacuated even if there were room.
    unprotected: the number of the hosts' other servers.
    """

    hosts: tuple[LostHost, ...]
    survives: bool
    evacuated: tuple[Member, ...]
    without_host: tuple[Member, ...]
    missing: dict[str, int]
    not_evacuable: tuple[Member, ...]
    unprotected: int


def check(api: ApiContext, ctx: Context, count: int) -> Survival:
    """Plan the recovery from the loss of the `count` hosts whose servers have the most memory. Raises TooFewHosts."""
    host_modes = modes.load(api.cells.api)
    lost = _list_fullest(api, host_modes, count)
    members, choices, unprotected = list[Member](), dict[str, Choice](), 0
    for cell in {cell.uuid: cell for _, cell in lost}.values():  # servers stay in their cell
        names = [row.host for row, other in lost if other.uuid == cell.uuid]
        hosted = [server for host in names for server in plan.list_servers(api, cell.database, host)]
        protected = [server for server in hosted if protection.get_protection(api.settings, server).protected]
        records = [plan.build_member(api, server) for server in sorted(protected, key=lambda server: server.id)]
        members, unprotected = members + records, unprotected + len(hosted) - len(protected)
        for server in protected:
            shared_storage = host_modes.get(server.host or "").shared_storage
            if reason := protection.find_obstacle(api, cell.database, server, shared_storage=shared_storage):
                choices[server.uuid] = Choice(None, reason)
        evacuable = {server.uuid: server for server in protected if server.uuid not in choices}
        choices |= destinations.choose(api, ctx, Demand(cell.uuid, records, evacuable, names))
    evacuated, without_host, not_evacuable, missing = list[Member](), list[Member](), list[Member](), Counter[str]()
    for member in sorted(members, key=destinations.get_rank):
        choice = choices[member.server]
        (evacuated if choice.host else without_host if choice.spec else not_evacuable).append(
            plan.describe_choice(member, choice)
        )
        missing.update(api.resources_of(choice.spec) if choice.spec and not choice.host else {})
    hosts, survives = tuple(row for row, _ in lost), len(evacuated) == len(members)
    return Survival(
        hosts, survives, tuple(evacuated), tuple(without_host), dict(missing), tuple(not_evacuable), unprotected
    )


def _list_fullest(api: ApiContext, host_modes: modes.Modes, count: int) -> list[tuple[LostHost, Cell]]:
    """Return the fullest hosts. Among equally full ones, those that take servers are the greater loss."""
    ranked = []
    for cell in api.cells:
        with cell.database.read() as connection:
            usage, rows = (
                move_planning.sum_usage_by_host(connection),
                services.list_services(connection, binary=COMPUTE),
            )
        for service in (row for row in rows if not row.owner):
            host = LostHost(service.host, *usage.get(service.host, (0, 0)), host_modes.get(service.host).mode)
            ranked.append(((-host.memory_mb, -host.vcpus, not takes_servers(api, service), host.host), host, cell))
    if count > len(ranked):
        raise TooFewHosts(count=count, hosts=len(ranked))
    return [(host, cell) for _, host, cell in sorted(ranked, key=lambda row: row[0])[:count]]
