"""Data for the web UI's map of the cloud: zones, hosts with their utilization, their servers, and problems.

Clients poll it. A cheap version string tells them whether it has changed, so there is no long polling and no process
keeps state.
"""

from __future__ import annotations

import hashlib
from collections import Counter, defaultdict
from collections.abc import Sequence
from datetime import timedelta
from functools import lru_cache, partial
from itertools import groupby
from typing import Any, Final

from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_cell, read_each
from kilonova.core import clock, liveness
from kilonova.core.data_classes import dataclass
from kilonova.core.humanize import to_natural_key
from kilonova.core.states import to_status
from kilonova.db.queries import cloud_overview, zones
from kilonova.db.queries.cloud_overview import HostRow, ServerRow, ServiceRow

Doc = dict[str, Any]

MAX_HOSTS: Final = 1000
_MAX_SERVERS: Final = 20_000  # per cell
_RESOURCES: Final = ("vcpus", "memory_mb", "disk_gb")
_VERSION_SECONDS: Final = 15
"""Maximum lifetime of a version. Some changes, such as a missed heartbeat, update no timestamp in the tables."""
_get_order: Final = lru_cache(maxsize=2**15)(to_natural_key)  # each poll sorts all hosts


@dataclass(frozen=True, slots=True)
class HostSelection:
    """The hosts to show on the web UI's map of the cloud.

    zone: only hosts in this availability zone.
    search: only hosts whose name contains this text.
    offset: the number of hosts to skip.
    named: the hosts to list when the map is grouped by zone.

    The map is grouped by zone if the cloud has more than MAX_HOSTS hosts, and neither `zone` nor `search` is given.
    """

    zone: str = ""
    search: str = ""
    offset: int = 0
    named: Sequence[str] = ()


def get_version(api: ApiContext) -> str:
    """Return a version string that changes whenever the host map may have changed."""
    changes = [cell_changes for _, cell_changes in read_each(api, cloud_overview.get_change_markers)]
    period = clock.utcnow().timestamp() // _VERSION_SECONDS
    return hashlib.sha256(repr((changes, period)).encode()).hexdigest()[:16]


def read(api: ApiContext, selection: HostSelection) -> Doc:
    """Return the host map: totals for all zones, and the selected hosts sorted by zone and name.

    Cells that are down are skipped and listed in `cells_down`.
    """
    zone_of = defaultdict(lambda: api.settings.default_availability_zone, zones.get_all_by_host(api.cells.api))
    cells = list(read_each(api, cloud_overview.list_hosts))
    hosts = [row for _, rows in cells for row in rows or ()]
    hosts.sort(key=lambda row: (_get_order(zone_of[row.name]), _get_order(row.name)))
    grouped = len(hosts) > MAX_HOSTS and not selection.zone and not selection.search
    text = selection.search.lower()
    matching = [row.name for row in hosts if selection.zone in ("", zone_of[row.name]) and text in row.name.lower()]
    if grouped:
        matching = sorted(set(selection.named).intersection(matching), key=_get_order)
    servers = _list_servers_by_host(api, matching[selection.offset : selection.offset + MAX_HOSTS])
    if sum(map(len, servers.values())) < _MAX_SERVERS:
        hosts = [_refresh_usage(row, servers[row.name]) if row.name in servers else row for row in hosts]
    if any(row.owner for row in hosts):  # the cloud is shared with Nova
        hosts = [row._replace(owner=row.owner or "kilonova") for row in hosts]
    listed, state_of = [row for row in hosts if row.name in servers], _get_host_states(api, hosts)
    return {
        "grouped": grouped,
        "matching": len(matching),
        "limit": MAX_HOSTS,
        "cells_down": [cell.name for cell, rows in cells if rows is None],
        "zones": [
            _build_zone_entry(name, list(rows), state_of)
            for name, rows in groupby(hosts, lambda row: zone_of[row.name])
        ],
        "hosts": [_build_host_entry(row, zone_of[row.name], state_of[row.name], servers[row.name]) for row in listed],
    }


def read_problems(api: ApiContext) -> Doc:
    """Return the hosts that are down or disabled, the number of servers in ERROR, and the cells that are down.

    All such hosts are counted, but only MAX_HOSTS are listed, those that are down first.
    """
    since = clock.utcnow() - timedelta(seconds=api.settings.service_down_time)
    found = read_each(api, partial(cloud_overview.list_doubtful_hosts, since=since))
    services = {row.name: row for _, rows in found for row in rows or ()}
    state_of = {name: state for name, state in _get_host_states(api, list(services.values())).items() if state != "up"}
    names = sorted(state_of, key=lambda name: (state_of[name] != "down", _get_order(name)))[:MAX_HOSTS]
    servers: Counter[str] = Counter()
    for _, counts in read_each(api, partial(cloud_overview.count_servers_by_host, names=names)) if names else ():
        servers.update(counts)
    errors = {cell.name: read_cell(cell, cloud_overview.count_servers_in_error) for cell in api.cells.list_all()}
    totals = Counter(state_of.values())
    return {
        "hosts": [
            {"name": name, "state": state_of[name], "reason": services[name].disabled_reason, "servers": servers[name]}
            for name in names
        ],
        "hosts_down": totals["down"],
        "hosts_disabled": totals["disabled"],
        "servers_in_error": sum(filter(None, errors.values())),
        "cells_down": [name for name, count in errors.items() if count is None],
    }


def _get_host_states(api: ApiContext, hosts: Sequence[HostRow | ServiceRow]) -> dict[str, str]:
    now, down_time = clock.utcnow(), api.settings.service_down_time
    alive = {seen: liveness.is_up(seen, now, down_time) for seen in {row.last_seen for row in hosts}}
    return {
        row.name: "down" if row.forced_down or not alive[row.last_seen] else "disabled" if row.disabled else "up"
        for row in hosts
    }


def _list_servers_by_host(api: ApiContext, hosts: list[str]) -> dict[str, list[ServerRow]]:
    by_host: dict[str, list[ServerRow]] = {name: [] for name in hosts}
    for _, rows in read_each(api, partial(cloud_overview.list_servers, names=hosts, limit=_MAX_SERVERS)):
        for row in rows or ():
            by_host[row.host].append(row)
    return by_host


def _refresh_usage(host: HostRow, servers: list[ServerRow]) -> HostRow:
    """Return the host row with its usage recomputed from its servers' flavors, if the reported usage is stale.

    A host reports its usage only with its heartbeats.
    """
    if host.servers == len(servers):
        return host
    return host._replace(
        servers=len(servers),
        vcpus_used=sum(row.vcpus for row in servers),
        memory_mb_used=sum(row.memory_mb for row in servers),
        disk_gb_used=sum(row.disk_gb for row in servers),
    )


def _build_host_entry(host: HostRow, zone: str, state: str, servers: list[ServerRow]) -> Doc:
    entries = [{"id": row.id, "name": row.name, "status": to_status(row.vm_state, row.task_state)} for row in servers]
    owner = {"owner": host.owner} if host.owner else {}
    return {"name": host.name, "zone": zone, "state": state, "servers": entries, **owner, **_sum_usage([host])}


def _build_zone_entry(name: str, hosts: list[HostRow], state_of: dict[str, str]) -> Doc:
    """Build the map entry of a zone.

    `hosts_by_fill` is a histogram: the number of hosts in each 10% band of utilization.
    """
    tenths = Counter(min(int(10 * _get_utilization(row)), 9) for row in hosts)
    return {
        "name": name,
        "host_count": len(hosts),
        "unavailable": sum(state_of[row.name] != "up" for row in hosts),
        "down": sum(state_of[row.name] == "down" for row in hosts),
        "hosts_by_fill": [tenths[tenth] for tenth in range(10)],
        **_sum_usage(hosts),
    }


def _sum_usage(hosts: list[HostRow]) -> Doc:
    """Return the hosts' total server count, and each resource as [used, total]."""
    column = dict(zip(HostRow._fields, zip(*hosts, strict=True), strict=True))
    amounts = {name: [sum(column[f"{name}_used"]), int(sum(column[name]))] for name in _RESOURCES}
    return {"server_count": sum(column["servers"]), **amounts}


def _get_utilization(row: HostRow) -> float:
    """Return the used fraction of the host's most utilized resource."""
    pairs = ((row.vcpus_used, row.vcpus), (row.memory_mb_used, row.memory_mb), (row.disk_gb_used, row.disk_gb))
    return max(used / total if total else 1.0 for used, total in pairs)
