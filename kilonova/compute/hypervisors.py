"""Hypervisors of all cells: compute nodes, the state of their services, and their servers."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_cell, read_each, search_cells
from kilonova.compute.pagination import MarkerNotFound
from kilonova.core import clock, ids
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, NotFound, Unsupported
from kilonova.core.instance_names import format_instance_name
from kilonova.db.queries import compute_nodes, host_workload
from kilonova.db.queries.compute_nodes import ComputeNode
from kilonova.sql.connection import Connection


class HypervisorNotFound(NotFound):
    """There is no such hypervisor, or none that matches the pattern."""

    code, message = "hypervisor_not_found", "Hypervisor {hypervisor} could not be found."


class HypervisorIdInvalid(Invalid):
    """The hypervisor id is not a UUID, which it must be from 2.53 on."""

    code, message = "hypervisor_id_invalid", "Invalid hypervisor id {value!r}: it must be a UUID."


class PatternPagingInvalid(Invalid):
    """A search by hostname pattern was combined with pagination, which is not supported."""

    code = "pattern_with_pages"
    message = "Paging over hypervisors with the hypervisor_hostname_pattern query parameter is not supported."


class HypervisorDown(Invalid):
    """The uptime of a hypervisor cannot be read while its compute service is down."""

    code, message = "hypervisor_down", "The compute service on host {host} is down."


class UptimeUnsupported(Unsupported):
    """The hypervisor does not report an uptime."""

    code, message = "uptime_unsupported", "The {kind} hypervisor does not tell its uptime."


@dataclass(frozen=True, slots=True)
class ServerOnHypervisor:
    """An entry in a hypervisor's server list. name: the guest name, such as `instance-00000001`."""

    uuid: str
    name: str


@dataclass(frozen=True, slots=True)
class Hypervisor:
    """A compute node, with whether its compute service is up.

    servers: the servers on the node; None if they were not requested.
    """

    node: ComputeNode
    up: bool
    servers: tuple[ServerOnHypervisor, ...] | None = None

    @property
    def uptime(self) -> str | None:
        """The host's uptime, formatted like the start of `uptime` output; None if down or not reported."""
        booted_at = self.node.stats.get("booted_at")
        if not self.up or booted_at is None:
            return None
        now = clock.utcnow()
        minutes = max(0, int((now - clock.from_iso(booted_at)).total_seconds())) // 60
        return f" {now:%H:%M:%S} up {minutes // 1440} days, {minutes // 60 % 24:2d}:{minutes % 60:02d}"


def list_page(
    api: ApiContext, limit: int | None, marker: str | int | None, *, with_servers: bool = False
) -> list[Hypervisor]:
    """Return one page of hypervisors, by cell, then by id. Raises MarkerNotFound.

    limit: None for all.
    marker: the UUID or the numeric id of the last hypervisor on the previous page.
    """
    cells = list(api.cells)
    first, after = (0, 0) if marker is None else _locate_marker(api, marker)
    hypervisors: list[Hypervisor] = []
    for cell in cells[first:]:
        remaining = None if limit is None else limit - len(hypervisors)
        if remaining == 0:
            break
        hypervisors += read_cell(cell, partial(_read_page, api, remaining, after, with_servers)) or []
        after = 0
    return hypervisors


def _read_page(
    api: ApiContext, limit: int | None, after: int, with_servers: bool, connection: Connection
) -> list[Hypervisor]:
    nodes = compute_nodes.list_nodes(connection, limit=limit, after=after)
    return _to_hypervisors(api, connection, nodes, with_servers)


def _locate_marker(api: ApiContext, marker: str | int) -> tuple[int, int]:
    """Return the index of the cell and the numeric id of the node that a marker names. Raises MarkerNotFound."""
    for cell, node in search_cells(api, partial(compute_nodes.get_node, key=marker)):
        if node is not None:
            return [each.uuid for each in api.cells].index(cell.uuid), node.id
    raise MarkerNotFound(marker=marker)


def search_by_hostname(api: ApiContext, pattern: str, *, with_servers: bool = False) -> list[Hypervisor]:
    """Return all hypervisors whose hypervisor_hostname contains the pattern. Raises HypervisorNotFound."""

    def read(connection: Connection) -> list[Hypervisor]:
        return _to_hypervisors(api, connection, compute_nodes.search_nodes(connection, pattern), with_servers)

    hypervisors = [hypervisor for _, in_cell in read_each(api, read) for hypervisor in in_cell or ()]
    hypervisors = hypervisors or [hypervisor for _, in_cell in search_cells(api, read) for hypervisor in in_cell]
    if not hypervisors:
        raise HypervisorNotFound(hypervisor=pattern)
    return hypervisors


def get_by_uuid(api: ApiContext, text: str, *, with_servers: bool = False) -> Hypervisor:
    """Return a hypervisor by its UUID. Raises HypervisorIdInvalid and HypervisorNotFound."""
    if not ids.is_uuid_like(text):
        raise HypervisorIdInvalid(value=text)
    return _get_hypervisor(api, ids.canonical_uuid(text), with_servers)


def get_by_id(api: ApiContext, text: str) -> Hypervisor:
    """Return a hypervisor by its numeric id. Raises HypervisorNotFound, also if the text is not a number."""
    if not (text.isascii() and text.isdigit() and len(text) < 10):
        raise HypervisorNotFound(hypervisor=text)
    return _get_hypervisor(api, int(text), False)


def _get_hypervisor(api: ApiContext, key: str | int, with_servers: bool) -> Hypervisor:
    def read(connection: Connection) -> list[Hypervisor]:
        node = compute_nodes.get_node(connection, key)
        return [] if node is None else _to_hypervisors(api, connection, [node], with_servers)

    for _, hypervisors in search_cells(api, read):
        if hypervisors:
            return hypervisors[0]
    raise HypervisorNotFound(hypervisor=key)


def _to_hypervisors(
    api: ApiContext, connection: Connection, nodes: Sequence[ComputeNode], with_servers: bool
) -> list[Hypervisor]:
    servers_by_host = host_workload.list_servers(connection, [node.host for node in nodes]) if with_servers else None
    now, down_time = clock.utcnow(), api.settings.service_down_time
    return [
        Hypervisor(
            node,
            node.is_up(now, down_time),
            None
            if servers_by_host is None
            else tuple(
                ServerOnHypervisor(server.uuid, format_instance_name(api.settings.instance_name_template, server))
                for server in servers_by_host.get(node.host, ())
            ),
        )
        for node in nodes
    ]


def get_statistics(api: ApiContext) -> dict[str, int]:
    """Return resource totals over the hypervisors of enabled services; `count` is the number of hypervisors."""
    total = dict.fromkeys(compute_nodes.SUMMED, 0)
    for _, sums in read_each(api, compute_nodes.get_statistics):
        for name, value in (sums or {}).items():
            total[name] += value
    return total


def get_uptime(hypervisor: Hypervisor) -> str:
    """Return the uptime of a hypervisor's host. Raises HypervisorDown and UptimeUnsupported."""
    if not hypervisor.up:
        raise HypervisorDown(host=hypervisor.node.host)
    if (text := hypervisor.uptime) is None:
        raise UptimeUnsupported(kind=hypervisor.node.hypervisor_type)
    return text
