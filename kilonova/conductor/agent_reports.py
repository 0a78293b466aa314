"""Handlers for agents' reports: heartbeats, host records, metrics, guest state changes and live migration progress.

A new host gets a service row and a compute node row, and is mapped to this cell if discovery is automatic. The
scheduler is notified of every change. This module must not depend on how agents or drivers work.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from kilonova.bus import calls
from kilonova.bus.calls import AgentHeartbeat, GuestChanged, HeartbeatReply, HostsChanged
from kilonova.bus.interface import Bus, Handler
from kilonova.bus.live_migration import ProgressReport, migration_progress
from kilonova.bus.notification_payloads import ErrorFault, build_exception_payload
from kilonova.bus.notifications import Notifications, wrap_versioned
from kilonova.bus.resource_reports import HostMetrics, HostReport, HostReports
from kilonova.bus.saved_records import HostStamp
from kilonova.compute.notifications.resources import send_compute_services
from kilonova.core import clock, json, lazy_imports, liveness
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Unavailable
from kilonova.core.host_faults import UNREACHABLE, describe
from kilonova.core.server import Server
from kilonova.db.queries import (
    compute_nodes,
    heartbeats,
    host_faults,
    host_metrics,
    host_recoveries,
    hosts,
    migrations,
    restores,
    servers,
)
from kilonova.db.queries.host_metrics import MeasuredNode
from kilonova.sql.engine import Database

with lazy_imports.postpone():
    from kilonova.conductor import guest_power_events

LOG = logging.getLogger(__name__)

_STATUSES: Final = {"queued": "queued", "pre-copy": "running", "post-copy": "running (post-copy)"}
"""The status of a live migration in each phase, in the order of the phases."""

HeartbeatCallback = Callable[[str, int, tuple[str, ...]], object]


@dataclass(frozen=True, slots=True)
class NewHostPolicy:
    """The policy for registering a host that reports for the first time.

    discover: map it to the cell immediately, without `manage discover_hosts`.
    enable: its service starts enabled.
    down_time: seconds without a heartbeat from a host's agent after which another agent may take the host over.
    """

    discover: bool = True
    enable: bool = True
    down_time: float = 60.0

    @classmethod
    def from_conf(cls, conf: Any, *, all_in_one: bool) -> NewHostPolicy:
        """Build the policy for newly registered hosts from the configuration.

        They are mapped to their cell automatically in an all-in-one cloud, or if
        `[scheduler]discover_hosts_in_cells_interval` is above 0.
        """
        discover = all_in_one or conf.scheduler.discover_hosts_in_cells_interval > 0
        down_time = liveness.get_down_time(conf.report_interval, conf.service_down_time)
        return cls(discover, conf.enable_new_services, down_time)


class AgentReports:
    """The conductor's RPC handlers for the heartbeats and status reports of one cell's compute agents.

    agent_seen: called after every heartbeat, so that lost commands can be resent. It gets the agent's id, its epoch
    (which rises at each restart) and the ids of the commands that it is running.

    reveals_loss: returns whether the records lack one of these commands.
    on_outdated: called after a heartbeat of an agent with which the records have yet to catch up.
    """

    def __init__(
        self,
        cell: Database,
        api: Database,
        cell_uuid: str,
        bus: Bus,
        new_hosts: NewHostPolicy = NewHostPolicy(),  # noqa: B008 (frozen)
        agent_seen: HeartbeatCallback | None = None,
        directory: hosts.AgentDirectory | None = None,
        *,
        resume_guests: Callable[[Server], bool] | None = None,
        restarts: guest_power_events.Restarts | None = None,
        notifications: Notifications | None = None,
        reveals_loss: Callable[[Sequence[HostStamp]], bool] = lambda _stamps: False,
        on_outdated: Callable[[], object] = lambda: None,
    ) -> None:
        self._restarts = restarts
        self._reveals_loss, self._on_outdated = reveals_loss, on_outdated
        self._notifications = notifications or Notifications(None)
        self._cell, self._api, self._cell_uuid, self._bus, self._new_hosts = cell, api, cell_uuid, bus, new_hosts
        self._on_heartbeat, self._directory, self._resume_guests = agent_seen, directory, resume_guests
        self._mapped: set[str] = set()  # hosts that are known to be mapped

    def handlers(self) -> dict[str, Handler]:
        """Return the RPC handlers by method name, for `Bus.serve`."""
        return {
            calls.agent_beat.name: self._handle_heartbeat,
            calls.host_reports.name: self._handle_host_reports,
            calls.guest_changed.name: self._handle_guest_changed,
            calls.follow_guest.name: self._handle_follow_guest,
            migration_progress.name: self._handle_migration_progress,
        }

    def _handle_heartbeat(self, _ctx: Context, message: AgentHeartbeat) -> HeartbeatReply:
        knows_more = bool(message.stamps) and self._reveals_loss(message.stamps)
        beat = heartbeats.record_heartbeat(
            self._cell, message.agent, message.epoch, message.number, message.stored, knows_more=knows_more
        )
        if not beat.known:
            return HeartbeatReply(unknown=True, time=clock.utcnow(), outdated=bool(message.stored))
        if beat.behind:
            LOG.error("The database is older than agent %s: its records are compared with all hosts", message.agent)
        if beat.unchecked:
            self._on_outdated()
        if beat.restarted:
            LOG.info("Agent %s has restarted with epoch %s and %s hosts", message.agent, message.epoch, message.hosts)
            if self._directory is not None:
                self._directory.clear_cache()
        if self._on_heartbeat is not None:
            self._on_heartbeat(message.agent, message.epoch, message.in_hand)
        if message.silent is not None:
            self._store_faults(message.agent, {host: message.faults.get(host, UNREACHABLE) for host in message.silent})
        unknown = message.first and not self._check_hosts(message)
        if unknown and self._directory is not None:
            self._directory.clear_cache()
        reply = partial(HeartbeatReply, unknown, time=clock.utcnow(), stored=True, outdated=beat.unchecked)
        if beat.unchecked:
            with self._cell.read() as connection:
                reply = partial(reply, restored_at=restores.get_restore_time(connection))
        if not message.ask:
            return reply()
        with self._cell.read() as connection:
            disabled = hosts.list_disabled_hosts(connection, message.agent)
            fenced = host_recoveries.list_fenced_guests(connection, message.agent)  # first: they become evacuated
            evacuated = tuple(dict.fromkeys((*fenced, *migrations.list_evacuated_guests(connection, message.agent))))
        return reply(disabled=disabled, evacuated=() if beat.unchecked and message.number else evacuated)

    def _check_hosts(self, message: AgentHeartbeat) -> bool:
        """Detach the hosts that a restarted agent no longer has. Returns whether its hosts are unchanged."""
        if message.names is None:
            return hosts.check_host_count(self._cell, message.agent, message.hosts)
        return hosts.release_other_hosts(self._cell, message.agent, message.names)

    def _store_faults(self, agent: str, faults: dict[str, str]) -> None:
        changes = host_faults.store(self._cell, agent, faults)
        for host in changes.begun:
            LOG.error("Host %s gets no new servers: %s", host, describe(faults[host]))
        for host in changes.ended:
            LOG.info("The fault of host %s has ended", host)
        self._notify_scheduler(changes.switched)
        unreachable = [host for host in changes.begun if faults[host] == UNREACHABLE]
        send_unreachable(self._notifications, self._cell, unreachable)
        send_compute_services(self._notifications, "update", self._cell, changes.switched)

    def _handle_guest_changed(self, _ctx: Context, message: GuestChanged) -> None:
        """Handle a guest state change from an agent of the previous release, which reports it only once."""
        version = guest_power_events.sync_power_state(self._cell, message).version
        guest_power_events.sync_power_state(self._cell, msgspec.structs.replace(message, version=version))

    def _handle_follow_guest(self, _ctx: Context, message: GuestChanged) -> calls.GuestChangedReply:
        return guest_power_events.sync_power_state(
            self._cell, message, resume=self._resume_guests, restarts=self._restarts
        )

    def _handle_migration_progress(self, _ctx: Context, message: ProgressReport) -> None:
        """Store a live migration's transfer counters and the server's progress.

        A late report does not revert the status.
        """
        order, status = ("preparing", *_STATUSES.values()), _STATUSES[message.progress.phase]
        values = {"status": status, **(msgspec.to_builtins(message.progress.amounts) or {})}
        with self._cell.write() as connection:
            amounts, migration = message.progress.amounts, migrations.get(connection, message.migration)
            if amounts is not None and migration is not None and migration.status in order:
                servers.update(connection, migration.instance_uuid, {"progress": amounts.percent}, tasks=("migrating",))
            migrations.update(connection, message.migration, values, statuses=order[: order.index(status) + 1])

    def _receive_metrics(self, agent: str, metrics: HostMetrics) -> None:
        """Store a new measurement of an agent's hosts. Hosts that the agent has not registered are left out."""
        nodes = [node for node in host_metrics.list_nodes(self._cell, agent) if node.host in metrics.values]
        host_metrics.store(self._cell, agent, {node.host: _to_metrics_column(metrics, node.host) for node in nodes})
        send_metrics(self._notifications, nodes, metrics)

    def _handle_host_reports(self, _ctx: Context, message: HostReports) -> HeartbeatReply:
        if message.metrics is not None and not message.reports:
            self._receive_metrics(message.agent, message.metrics)
            return HeartbeatReply()
        nodes = [to_node_row(report, message.metrics) for report in message.reports]
        result = hosts.register(
            self._cell,
            message.agent,
            message.epoch,
            message.version,
            nodes,
            enable=self._new_hosts.enable,
            down_time=self._new_hosts.down_time,
        )
        for host, other in result.others:
            LOG.error("Agent %s reports host %s, which agent %s serves and is alive", message.agent, host, other)
        for host in set(result.refused) - {host for host, _ in result.others}:
            LOG.error("Host %s is not taken into service: it is Nova's, or has another node uuid on record", host)
        names = [report.host for report in message.reports if report.host not in set(result.refused)]
        if result.new and self._directory is not None:
            self._directory.clear_cache()
        if self._new_hosts.discover:
            self._map_hosts(names, set(result.new))
        self._notify_scheduler(names)
        send_compute_services(self._notifications, "create", self._cell, result.new)
        return HeartbeatReply(disabled=result.disabled, refused=result.refused)

    def _map_hosts(self, names: list[str], new: set[str]) -> None:
        # a host may be registered but unmapped if this process died in between; the agent then resends its report
        unmapped = [host for host in names if host in new or host not in self._mapped]
        if unmapped:
            mapped = hosts.map_hosts(self._api, self._cell_uuid, unmapped)
            if mapped:
                LOG.info("Mapped %s new hosts to cell %s", len(mapped), self._cell_uuid)
            self._mapped.update(unmapped)

    def _notify_scheduler(self, names: list[str]) -> None:
        if names:
            try:
                self._bus.cast(calls.hosts_changed, HostsChanged(tuple(names)))
            except Unavailable as error:
                LOG.debug("No scheduler to notify of %s changed hosts: %s", len(names), error.text)


def _to_metrics_column(metrics: HostMetrics | None, host: str) -> str:
    return "[]" if metrics is None else json.dump_str(metrics.list_for_host(host))


def to_node_row(report: HostReport, metrics: HostMetrics | None = None) -> dict[str, Any]:
    """Convert an agent's report of a host's resources to a row of the table compute_nodes."""
    row = msgspec.structs.asdict(report)
    row["hypervisor_hostname"] = row.pop("node")
    for name in ("cpu_info", "supported_instances", "stats"):
        row[name] = json.dump_str(row[name])
    row["metrics"] = _to_metrics_column(metrics, report.host)
    row["free_ram_mb"] = report.memory_mb - report.memory_mb_used
    row["free_disk_gb"] = report.local_gb - report.local_gb_used
    return row


def send_metrics(notifications: Notifications, nodes: Sequence[MeasuredNode], metrics: HostMetrics) -> None:
    """Send a new measurement of each host: `metrics.update`, and `compute.metrics.update` in the legacy format."""
    for node in nodes if notifications.enabled else ():
        legacy, versioned = (partial(_build_metrics, node, metrics, versioned=each) for each in (False, True))
        notifications.send("compute.metrics.update", legacy, f"compute.{node.node}", versioned=False)
        notifications.send("metrics.update", versioned, f"nova-compute:{node.host}", versioned=True)


def _build_metrics(node: MeasuredNode, metrics: HostMetrics, *, versioned: bool) -> dict[str, Any]:
    host = {"host": node.host, "host_ip": node.host_ip, "nodename": node.node}
    rows: list[dict[str, Any]] = [row | {"source": metrics.source} for row in metrics.list_for_host(node.host)]
    if not versioned:  # where percentages are fractions
        rows = [row | {"value": row["value"] / 100} if row["name"].endswith(".percent") else row for row in rows]
        return host | {"metrics": [row | {"timestamp": clock.iso_micro(metrics.timestamp)} for row in rows]}
    more = {"timestamp": clock.iso_z(metrics.timestamp), "numa_membw_values": None}
    payloads = [wrap_versioned("MetricPayload", "1.0", row | more) for row in rows]
    return wrap_versioned("MetricsPayload", "1.0", host | {"metrics": payloads})


def send_unreachable(notifications: Notifications, cell: Database, hosts: Collection[str]) -> None:
    """Send `libvirt.connect.error` for hosts whose hypervisor has become unreachable."""
    if not hosts or not notifications.is_enabled(versioned=True):
        return
    with cell.read() as connection:
        nodes = compute_nodes.list_for_hosts(connection, sorted(hosts))
    for node in nodes:
        fault = ErrorFault("connect", "hypervisor_unavailable", f"The hypervisor of host {node.host} is unreachable.")
        fields = {"ip": node.host_ip or "", "reason": build_exception_payload(fault)}
        payload = partial(wrap_versioned, "LibvirtErrorPayload", "1.0", fields)
        notifications.send("libvirt.connect.error", payload, f"nova-compute:{node.host}", versioned=True, error=True)
