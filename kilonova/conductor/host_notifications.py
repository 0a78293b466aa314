"""The notifications about hosts that nova-compute sends. Conductors send them here, from the agents' reports."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import partial
from typing import Any

from kilonova.bus.notification_payloads import ErrorFault, build_exception_payload
from kilonova.bus.notifications import Notifications, wrap_versioned
from kilonova.bus.resource_reports import HostMetrics
from kilonova.core import clock
from kilonova.db.queries import compute_nodes
from kilonova.db.queries.host_metrics import MeasuredNode
from kilonova.sql.engine import Database


def send_metrics(notifications: Notifications, nodes: Sequence[MeasuredNode], metrics: HostMetrics) -> None:
    """Send a new measurement of each host: `metrics.update`, and `compute.metrics.update` in the legacy format."""
    for node in nodes if notifications.enabled else ():
        legacy, versioned = (partial(_build_metrics, node, metrics, versioned=each) for each in (False, True))
        notifications.send("compute.metrics.update", legacy, f"compute.{node.node}", versioned=False)
        notifications.send("metrics.update", versioned, f"nova-compute:{node.host}", versioned=True)


def _build_metrics(node: MeasuredNode, metrics: HostMetrics, *, versioned: bool) -> dict[str, Any]:
    host = {"host": node.host, "host_ip": node.host_ip, "nodename": node.node}
    rows = [row | {"source": metrics.source} for row in metrics.list_for_host(node.host)]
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
