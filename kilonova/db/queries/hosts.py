"""Queries of agents and their hosts: registration, host-to-agent lookup, and the hosts' cell mappings.

A host has a nova-compute service and a compute node in its cell's database, and a mapping in the API database.
Functions that take a `Database` run their own transaction; those that take a connection are part of the caller's.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.core import clock, ids, json, liveness, owners, releases
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict
from kilonova.db.api_schema import host_mappings
from kilonova.db.cell_schema import agents, compute_nodes, services
from kilonova.db.queries.agent_liveness import AGENT_UP_AT
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.sql.error_kinds import is_unreachable

COMPUTE: Final = "nova-compute"
_NEW_DISABLED_REASON: Final = "New compute services are disabled by the option enable_new_services."
_CACHED_HOSTS: Final = 20_000
_CACHE_SECONDS: Final = 10.0
_INSERT_AGENT = agents.insert()
_INSERT_NODE = compute_nodes.insert()
_INSERT_SERVICE = services.insert()
_INSERT_MAPPING = host_mappings.insert()


class AgentSuperseded(Conflict):
    code, message = (
        "agent_superseded",
        "Another process sends heartbeats as agent {agent}, with the newer epoch {epoch}.",
    )


@dataclass(frozen=True, slots=True)
class RegistrationResult:
    """The result of registering a compute agent's hosts, as lists of host names.

    others: (host, agent) pairs for hosts that another live agent already serves.
    refused: the hosts that were not registered: those in `others`, those of Nova, and those whose name or node uuid
        conflicts with an existing compute node.
    """

    new: tuple[str, ...]
    disabled: tuple[str, ...]
    refused: tuple[str, ...]
    others: tuple[tuple[str, str], ...] = ()


# -- agents

_VERSION = (
    agents.update()
    .where(agents.c.id == sa.bindparam("agent"), agents.c.epoch <= sa.bindparam("seen"))
    .values(last_seen_up=sa.bindparam("now"), epoch=sa.bindparam("seen"), version=sa.bindparam("release"))
)
_EPOCH = sa.select(agents.c.epoch).where(agents.c.id == sa.bindparam("agent"))
_SERVED = (services.c.agent == sa.bindparam("agent"), services.c.binary == COMPUTE, services.c.deleted.is_(False))
_HOSTS = sa.select(services.c.host).where(*_SERVED).order_by(services.c.host)
_RELEASE = (
    services.update()
    .where(services.c.agent == sa.bindparam("of_agent"), services.c.deleted.is_(False))
    .values(agent=None, last_seen_up=sa.bindparam("now"))
)
_RELEASE_ONE = _RELEASE.where(services.c.host == sa.bindparam("of_host"))
_DISABLED = sa.select(services.c.host).where(*_SERVED, services.c.disabled.is_(True))


def list_disabled_hosts(connection: Connection, agent: str) -> tuple[str, ...]:
    """Return the agent's hosts with a disabled service."""
    return tuple(connection.execute(_DISABLED, {"agent": agent}).scalars())


def release_other_hosts(db: Database, agent: str, names: Collection[str]) -> bool:
    """Detach all but the named hosts from a compute agent. Returns whether exactly these were registered with it.

    Detached hosts count as down after `service_down_time`. The named ones must keep their agent throughout, because
    workflows give up on a host that has none.
    """
    kept, values = set(names), {"of_agent": agent, "now": clock.utcnow()}
    with db.write() as connection:
        registered = list(connection.execute(_HOSTS, {"agent": agent}).scalars())
        if others := [values | {"of_host": host} for host in registered if host not in kept]:
            connection.execute(_RELEASE_ONE, others)
    return set(registered) == kept


def check_host_count(db: Database, agent: str, count: int) -> bool:
    """Return whether a compute agent has exactly `count` registered hosts. For agents up to 0.2.0, which send no names.

    If not, all hosts are detached from the agent, which must then register its hosts again.
    """
    with db.write() as connection:
        if len(connection.execute(_HOSTS, {"agent": agent}).all()) == count:
            return True
        connection.execute(_RELEASE, {"of_agent": agent, "now": clock.utcnow()})
        return False


_DELETE_AGENT = agents.delete().where(agents.c.id == sa.bindparam("agent"))
_ASSIGN_HOST = (
    services.update()
    .where(services.c.host == sa.bindparam("of_host"), services.c.binary == COMPUTE, services.c.deleted.is_(False))
    .values(agent=sa.bindparam("to_agent"), last_seen_up=sa.bindparam("seen"))
)


def assign_to_offline_agent(db: Database, agent: str, hosts: Collection[str], last_seen: datetime) -> None:
    """Assign hosts to a placeholder agent that is not running, until their real agent registers them.

    If `hosts` is empty, the placeholder agent is deleted.
    """
    with db.write() as connection:
        connection.execute(_DELETE_AGENT, {"agent": agent})
        if hosts:
            _write_agent(connection, agent, 0, liveness.SERVICE_VERSION, last_seen)
            connection.execute(
                _ASSIGN_HOST, [{"of_host": host, "to_agent": agent, "seen": last_seen} for host in hosts]
            )


def _write_agent(connection: Connection, agent: str, epoch: int, version: int, now: datetime) -> None:
    values = {"agent": agent, "seen": epoch, "release": version, "now": now}
    if connection.execute(_VERSION, values).rowcount:
        return
    newest = connection.execute(_EPOCH, {"agent": agent}).scalar()
    if newest is not None:
        raise AgentSuperseded(agent=agent, epoch=newest)
    row = {"id": agent, "epoch": epoch, "version": version, "last_seen_up": now}
    connection.execute(_INSERT_AGENT, row)


# -- registration

_SERVICES_OF = (
    sa.select(
        services.c.id,
        services.c.host,
        services.c.agent,
        services.c.version,
        services.c.disabled,
        services.c.forced_down,
        services.c.owner,
        AGENT_UP_AT.label("up_at"),
    )
    .select_from(services.outerjoin(agents, agents.c.id == services.c.agent))
    .where(
        services.c.host.in_(sa.bindparam("hosts", expanding=True)),
        services.c.binary == COMPUTE,
        services.c.deleted.is_(False),
    )
)
_NODES_OF = sa.select(compute_nodes.c.host, compute_nodes.c.uuid).where(
    sa.or_(
        compute_nodes.c.host.in_(sa.bindparam("hosts", expanding=True)),
        compute_nodes.c.uuid.in_(sa.bindparam("uuids", expanding=True)),
    )
)
_MOVE_SERVICE = (
    services.update()
    .where(services.c.id == sa.bindparam("row"))
    .values(agent=sa.bindparam("agent"), version=sa.bindparam("version"))
)
_REPORTED: Final = (
    "hypervisor_hostname", "hypervisor_type", "hypervisor_version", "host_ip", "vcpus", "memory_mb", "local_gb",
    "vcpus_used", "memory_mb_used", "local_gb_used", "free_ram_mb", "free_disk_gb", "disk_available_least",
    "running_vms", "cpu_info", "supported_instances", "stats", "cpu_allocation_ratio", "ram_allocation_ratio",
    "disk_allocation_ratio", "numa_topology", "pci_stats", "metrics",
)  # fmt: skip
_UPDATE_NODE = (
    compute_nodes.update()
    .where(compute_nodes.c.host == sa.bindparam("of_host"))
    .values({name: sa.bindparam(f"new_{name}") for name in _REPORTED})
)


def register(
    db: Database,
    agent: str,
    epoch: int,
    version: int,
    nodes: Sequence[Mapping[str, Any]],
    *,
    enable: bool = True,
    down_time: float | None = None,
) -> RegistrationResult:
    """Create or update a compute agent and up to 500 of its hosts in one transaction.

    epoch: identifies the agent's process, and grows with each restart.
    nodes: for each host, the compute_nodes values host, uuid and the columns in `_REPORTED`.
    enable: whether services of new hosts start enabled.
    down_time: seconds without a heartbeat after which another agent's hosts can be taken over; None means at once.

    Raises AgentSuperseded if a newer process uses the same agent id.
    """
    for attempt in (1, 2):
        try:
            with db.write() as connection:
                return _register(connection, agent, epoch, version, nodes, enable, down_time)
        except sa.exc.IntegrityError:  # a concurrent registration has inserted the same rows
            if attempt == 2:
                raise
    raise AssertionError("the second attempt returns or raises")


def _register(
    connection: Connection,
    agent: str,
    epoch: int,
    version: int,
    nodes: Sequence[Mapping[str, Any]],
    enable: bool,
    down_time: float | None,
) -> RegistrationResult:
    now = clock.utcnow()
    _write_agent(connection, agent, epoch, version, now)
    names = [node["host"] for node in nodes]
    known = {row.host: row for row in connection.execute(_SERVICES_OF, {"hosts": names})}
    refused, existing = _check_identities(connection, nodes)
    others = {host: str(row.agent) for host, row in known.items() if _belongs_to_other(row, agent, now, down_time)}
    refused |= others.keys()
    refused |= {host for host, row in known.items() if row.owner not in (None, owners.ARRIVING) and row.agent != agent}
    accepted = [{"metrics": "[]", **node} for node in nodes if node["host"] not in refused]
    added = _write_services(connection, agent, version, accepted, known, enable)
    inserts = [node for node in accepted if node["host"] not in existing]
    updates = [_to_update_values(node) for node in accepted if node["host"] in existing]
    if inserts:
        connection.execute(_INSERT_NODE, inserts)
    if updates:
        connection.execute(_UPDATE_NODE, updates)
    new = tuple(node["host"] for node in accepted if node["host"] not in known or node["host"] not in existing)
    disabled = [host for host, row in known.items() if row.disabled and host not in refused]
    disabled += [] if enable else added
    return RegistrationResult(new, tuple(disabled), tuple(sorted(refused)), tuple(sorted(others.items())))


def _belongs_to_other(row: Any, agent: str, now: datetime, down_time: float | None) -> bool:
    """Return whether another live compute agent already serves a host with this name.

    That happens if two hosts were given the same name by mistake.
    """
    if down_time is None or row.agent in (None, agent):
        return False
    return liveness.is_up(row.up_at, now, down_time, forced_down=bool(row.forced_down))


def _check_identities(connection: Connection, nodes: Sequence[Mapping[str, Any]]) -> tuple[set[str], set[str]]:
    """Compare the names and uuids of reported compute nodes with the registered nodes.

    Returns the hosts that conflict with a registered node, and the hosts already registered with the same name and
    uuid.
    """
    reported = {node["host"]: node["uuid"] for node in nodes}
    hosts = {uuid: host for host, uuid in reported.items()}
    existing = {}
    refused = set()
    for row in connection.execute(_NODES_OF, {"hosts": list(reported), "uuids": list(hosts)}):
        if reported.get(row.host) == row.uuid:
            existing[row.host] = row.uuid
        else:
            refused.add(row.host if row.host in reported else hosts[row.uuid])
    return refused, set(existing)


def _to_update_values(node: Mapping[str, Any]) -> dict[str, Any]:
    return {"of_host": node["host"]} | {f"new_{name}": node.get(name) for name in _REPORTED}


def _write_services(
    connection: Connection,
    agent: str,
    version: int,
    nodes: Iterable[Mapping[str, Any]],
    known: Mapping[str, Any],
    enable: bool,
) -> list[str]:
    """Insert or update the hosts' compute services. Returns the hosts whose service is new."""
    inserts, updates = [], []
    for node in nodes:
        row = known.get(node["host"])
        if row is None:
            inserts.append(_build_service_row(node["host"], agent, version, enable))
        elif row.agent != agent or row.version != version:
            updates.append({"row": row.id, "agent": agent, "version": version})
    if inserts:
        connection.execute(_INSERT_SERVICE, inserts)
    if updates:
        connection.execute(_MOVE_SERVICE, updates)
    return [row["host"] for row in inserts]


def _build_service_row(host: str, agent: str, version: int, enable: bool) -> dict[str, Any]:
    return {
        "uuid": ids.new_uuid(),
        "host": host,
        "binary": COMPUTE,
        "topic": "compute",
        "agent": agent,
        "version": version,
        "disabled": not enable,
        "disabled_reason": None if enable else _NEW_DISABLED_REASON,
    }


# -- which agent serves a host

_AGENT_OF = (
    sa.select(agents.c.id, agents.c.epoch, AGENT_UP_AT.label("up_at"), services.c.forced_down, compute_nodes.c.stats)
    .add_columns(agents.c.unchecked)
    .select_from(services.join(agents, agents.c.id == services.c.agent))
    .outerjoin(compute_nodes, compute_nodes.c.host == services.c.host)
    .where(services.c.host == sa.bindparam("host"), services.c.binary == COMPUTE, services.c.deleted.is_(False))
)


class HostAgent(NamedTuple):
    """The compute agent that serves a host: its message bus address, and its epoch, which grows with each restart.

    alive: its last heartbeat is recent, or it is presumed up during a broker outage.
    up: it is alive, and the host is not forced down.
    release: its release of Kilonova; None until it has reported the host.
    unchecked: see `restores`.
    """

    agent: str
    epoch: int
    up: bool
    alive: bool
    forced_down: bool = False
    release: str | None = None
    unchecked: bool = False


def find_agent(connection: Connection, host: str, down_time: float) -> HostAgent | None:
    """Return the agent of a host in this cell; None if it never had one. down_time in seconds."""
    row = connection.execute(_AGENT_OF, {"host": host}).first()
    if row is None:
        return None
    alive = liveness.is_up(row.up_at, clock.utcnow(), down_time)
    release = releases.get_agent_release(json.loads(row.stats or "{}"))
    return HostAgent(
        row.id, row.epoch, alive and not row.forced_down, alive, bool(row.forced_down), release, bool(row.unchecked)
    )


_HAS_AGENT = sa.select(agents.c.id).where(agents.c.id == sa.bindparam("of_agent"))


def has_agent(connection: Connection, agent: str) -> bool:
    """Return whether an agent with this id is registered in this cell."""
    return connection.execute(_HAS_AGENT, {"of_agent": agent}).first() is not None


class AgentDirectory:
    """A thread-safe lookup of each host's agent across cells. One that is up is cached for a few seconds."""

    def __init__(self, cells: Callable[[], Iterable[Database]], down_time: float) -> None:
        self._cells, self._down_time = cells, down_time
        self._lock = threading.Lock()
        self._cache: dict[str, tuple[HostAgent, float]] = {}

    def find_agent(self, host: str) -> HostAgent | None:
        """Return the agent of a host; None if it never had one."""
        now, cache = clock.monotonic(), self._cache
        cached = cache.get(host)
        if cached is not None and cached[1] > now:
            return cached[0]
        host_agent = self._look_up(host)
        if host_agent is not None and host_agent.up:  # steps skip an agent that is down, so that must be current
            with self._lock:
                if len(cache) >= _CACHED_HOSTS:
                    cache.clear()
                cache[host] = (host_agent, now + _CACHE_SECONDS)
        return host_agent

    def clear_cache(self) -> None:
        """Clear the cache, because an agent has restarted or a message could not be delivered."""
        self._cache = {}  # a lookup that is under way stores its outdated result in the old one

    def _look_up(self, host: str) -> HostAgent | None:
        cell_error: Exception | None = None
        for cell in self._cells():
            try:
                with cell.read() as connection:
                    host_agent = find_agent(connection, host, self._down_time)
            except Exception as error:  # the host may be in another cell than the one that is down
                if not is_unreachable(error):
                    raise
                cell_error = error
                continue
            if host_agent is not None:
                return host_agent
        if cell_error is not None:
            raise cell_error
        return None


# -- host mappings (API database)

_MAPPED = sa.select(host_mappings.c.host, host_mappings.c.cell_uuid).where(
    host_mappings.c.host.in_(sa.bindparam("hosts", expanding=True))
)
_MAPPINGS = sa.select(host_mappings.c.host, host_mappings.c.cell_uuid).order_by(host_mappings.c.id)
_UNMAP = host_mappings.delete().where(host_mappings.c.host == sa.bindparam("of_host"))
_CELL_HOSTS = (
    sa.select(compute_nodes.c.host).where(compute_nodes.c.id > sa.bindparam("after")).order_by(compute_nodes.c.id)
)


def get_cells(connection: Connection, hosts: Sequence[str]) -> dict[str, str]:
    """Return the cell uuid of each of these hosts that is mapped, by host."""
    return {row.host: row.cell_uuid for row in connection.execute(_MAPPED, {"hosts": list(hosts)})}


def list_mappings(connection: Connection) -> list[tuple[str, str]]:
    """Return all host mappings as (host, cell uuid), in the order of discovery."""
    return [(row.host, row.cell_uuid) for row in connection.execute(_MAPPINGS)]


def map_hosts(api_db: Database, cell_uuid: str, hosts: Sequence[str]) -> tuple[str, ...]:
    """Map up to 500 hosts to a cell, unless they are already mapped. Returns the newly mapped hosts."""
    for attempt in (1, 2):
        try:
            with api_db.write() as connection:
                known = get_cells(connection, hosts)
                new = tuple(host for host in hosts if host not in known)
                if new:
                    connection.execute(_INSERT_MAPPING, [{"host": host, "cell_uuid": cell_uuid} for host in new])
                return new
        except sa.exc.IntegrityError:  # a concurrent discovery has mapped the same hosts
            if attempt == 2:
                raise
    raise AssertionError("the second attempt returns or raises")


def unmap_host(connection: Connection, host: str) -> bool:
    """Delete a host's mapping; False if there was none."""
    return connection.execute(_UNMAP, {"of_host": host}).rowcount > 0


def list_cell_hosts(connection: Connection) -> list[str]:
    """Return all hosts with a compute node in this cell, in the order of their registration."""
    return list(connection.execute(_CELL_HOSTS, {"after": 0}).scalars())
