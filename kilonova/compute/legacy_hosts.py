"""Operations of the /os-hosts API, which os-services and os-hypervisors replace from microversion 2.43 on."""

from __future__ import annotations

from kilonova.compute import hosts, services
from kilonova.compute.api_context import ApiContext
from kilonova.compute.hosts import HostNotFound
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, Unsupported
from kilonova.db.queries import host_workload
from kilonova.db.queries.compute_nodes import ComputeNode
from kilonova.db.queries.hosts import COMPUTE

_DRIVER_NAMES = {"fake": "simulated", "QEMU": "libvirt"}  # by hypervisor type, as `compute_driver` calls them


class HostServiceDown(Invalid):
    """The host's compute service is down."""

    code, message = "service_of_host_down", "The compute service on host {host} is down."


class HostActionUnsupported(Unsupported):
    """Host power and maintenance actions are not supported by any driver."""

    code, message = "host_action_unsupported", "The {kind} driver cannot {action} a host."


@dataclass(frozen=True, slots=True)
class HostResourceRow:
    """One row of a host's resource summary.

    project: a project id, or `(total)`, `(used_now)` or `(used_max)`. memory_mb is in MiB, disk_gb in GiB.
    """

    host: str
    project: str
    cpu: int
    memory_mb: int
    disk_gb: int


def list_resources(api: ApiContext, host: str) -> list[HostResourceRow]:
    """Return a host's resource summary: total, used now, the sum over its servers, and one row per project.

    Raises HostNotFound.
    """
    node = _get_node(api, host)
    with hosts.get_cell(api, host).database.read() as connection:
        projects = [HostResourceRow(host, *row) for row in host_workload.sum_usage_by_project(connection, host)]
    return [
        HostResourceRow(host, "(total)", node.vcpus, node.memory_mb, node.local_gb),
        HostResourceRow(host, "(used_now)", node.vcpus_used, node.memory_mb_used, node.local_gb_used),
        HostResourceRow(
            host,
            "(used_max)",
            sum(usage.cpu for usage in projects),
            sum(usage.memory_mb for usage in projects),
            sum(usage.disk_gb for usage in projects),
        ),
        *projects,
    ]


def _get_node(api: ApiContext, host: str) -> ComputeNode:
    node = hosts.get_node(api, host)
    if node is None:
        raise HostNotFound(host=host)
    return node


def set_enabled(api: ApiContext, host: str, *, enabled: bool) -> None:
    """Enable or disable the compute service of a host. Raises HostNotFound."""
    service, cell = services.get_by_host(api, host, COMPUTE)
    services.set_status(api, service, cell, enabled=enabled)


def reject_action(api: ApiContext, host: str, action: str) -> None:
    """Reject a host action, because no driver supports any.

    Raises HostNotFound, HostServiceDown, or otherwise HostActionUnsupported.
    """
    node = _get_node(api, host)
    if not node.is_up(clock.utcnow(), api.settings.service_down_time):
        raise HostServiceDown(host=host)
    raise HostActionUnsupported(kind=_DRIVER_NAMES.get(node.hypervisor_type, node.hypervisor_type), action=action)
