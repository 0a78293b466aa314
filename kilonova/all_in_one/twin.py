"""The parts of an all-in-one cloud that differ in a twin of a Nova cloud: its cells, its hosts and their agent."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from kilonova.agent.reserved_pages import ReservedPages
from kilonova.agent.settings import AgentSettings
from kilonova.bus import calls
from kilonova.bus.calls import AgentHeartbeat, GuestChanged, HeartbeatReply
from kilonova.bus.interface import Handler
from kilonova.bus.live_migration import ProgressReport, migration_progress
from kilonova.bus.resource_reports import HostReports
from kilonova.cells.cell_databases import CELL0
from kilonova.conf.config_files import format_key, locate, read_assignments
from kilonova.conf.database_urls import CELL0_FILE
from kilonova.conf.errors import ConfigError
from kilonova.conf.twin import Twin, TwinHost
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.numa.cpus import format_mask
from kilonova.core.numa.serialization import load_host
from kilonova.core.numa.topology import HostCell
from kilonova.core.pci.devices import parse_specs
from kilonova.db.queries import cell_mappings
from kilonova.sql.engine import Database
from kilonova.virt.driver import Sources
from kilonova.virt.host import CellFacts, HostIdentity, HostState
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.virt.simulated.settings import SimulatedSettings

_HOST_OPTIONS: Final = {
    "DEFAULT": (
        "compute_driver reserved_host_memory_mb reserved_host_disk_mb reserved_host_cpus reserved_huge_pages "
        "vcpu_pin_set cpu_allocation_ratio ram_allocation_ratio disk_allocation_ratio initial_cpu_allocation_ratio "
        "initial_ram_allocation_ratio initial_disk_allocation_ratio"
    ),
    "compute": "cpu_shared_set cpu_dedicated_set provider_config_location image_type_exclude_list",
    "devices": "enabled_mdev_types",
    "pci": "device_spec report_in_placement",
    "simulated": (
        "hosts host_prefix vcpus memory_mb local_gb numa_cells cpu_threads cpu_sockets hugepages pci_devices "
        "memory_encryption tpm"
    ),
}
_SERVICES: Final = ("placement", "neutron", "glance", "cinder", "keystone", "cyborg", "ironic", "manila")
_ADDRESSES: Final = (
    "DEFAULT.transport_url",
    "oslo_messaging_notifications.transport_url",
    "cinder.endpoint_template",
    "glance.api_servers",
    *(f"{group}.endpoint_override" for group in _SERVICES),
)
_REFUSED: Final = {
    **{
        f"{group}.connection": "its databases are files in its state directory"
        for group in ("api_database", "database", "placement_database", "embedded")
    },
    **{
        f"{group}.{name}": "its hosts and their inventories are Nova's"
        for group, names in _HOST_OPTIONS.items()
        for name in names.split()
    },
    **dict.fromkeys(_ADDRESSES, "it contacts no broker and no other service"),
}


def check_config(files: tuple[Path, ...]) -> None:
    """Raise ConfigError for an option that a twin cannot apply, such as the URL of one of Nova's databases."""
    lines = read_assignments(map(str, files))
    for key, reason in _REFUSED.items():
        if location := locate(key, lines):
            raise ConfigError(f"{location}: {format_key(key)} cannot be set for a twin of Nova: {reason}.")


def register_cells(api: Database, twin: Twin, directory: Path) -> str:
    """Point the cells at their files in the database directory, which may have moved. Returns the first cell's UUID."""
    with api.write() as connection:
        for uuid, name in ({CELL0: f"{CELL0_FILE}.db"} | twin.cell_files).items():
            cell_mappings.update(connection, uuid, {"database_connection": f"sqlite:///{directory.absolute() / name}"})
    return twin.cells[0]


def open_driver(conf: Any, twin: Twin, directory: Path, sources: Sources) -> SimulatedDriver:
    """Create the driver that simulates the hosts that were up in Nova."""
    copies = {row.host: (_to_identity(row), _to_state(row)) for row in twin.hosts}
    settings = replace(SimulatedSettings.from_conf(conf), copies=copies)
    return SimulatedDriver(str(directory / "guests.db"), settings=settings, sources=sources)


def build_agent_settings(conf: Any, twin: Twin) -> AgentSettings:
    """Return the agent's settings, with the reservations, ratios, CPU sets and devices of each host."""
    common = AgentSettings.from_conf(conf)
    monitors = ("cpu.virt_driver",) if any(row.has_metrics for row in twin.hosts) else common.compute_monitors
    by_host = {row.host: _to_settings(row, common) for row in twin.hosts}
    return replace(common, by_host=by_host, copied_providers=True, compute_monitors=monitors)


def _list_cells(row: TwinHost) -> tuple[HostCell, ...]:
    return load_host(row.numa_topology).cells if row.numa_topology else ()


def _to_identity(row: TwinHost) -> HostIdentity:
    names = (row.host, row.node, row.uuid, row.hypervisor_type)
    return HostIdentity(*names, row.hypervisor_version, row.host_ip, row.cpu_info, row.supported_instances)


def _to_state(row: TwinHost) -> HostState:
    cells = tuple(
        CellFacts(
            cell.id,
            cell.cpuset | cell.pcpuset,
            cell.siblings,
            cell.memory_mb,
            tuple((pages.size_kb, pages.total) for pages in cell.pages),
            cell.socket,
            cell.physnets,
            cell.tunneled,
        )
        for cell in _list_cells(row)
    )
    return HostState(row.vcpus, row.memory_mb, row.local_gb, row.free_disk_gb, cells=cells, devices=row.devices)


def _to_settings(row: TwinHost, common: AgentSettings) -> AgentSettings:
    cells = _list_cells(row)
    shared, dedicated = sum(cell.cpuset for cell in cells), sum(cell.pcpuset for cell in cells)
    is_one_set = bool(shared & dedicated)  # Nova reports this for a host with neither of the two options
    return replace(
        common,
        reserved_host_cpus=row.reserved.get("VCPU", 0),
        reserved_host_memory_mb=row.reserved.get("MEMORY_MB", 0),
        reserved_host_disk_mb=row.reserved.get("DISK_GB", 0) * 1024,
        cpu_allocation_ratio=row.ratios.get("VCPU"),
        ram_allocation_ratio=row.ratios.get("MEMORY_MB"),
        disk_allocation_ratio=row.ratios.get("DISK_GB"),
        vcpu_pin_set=format_mask(shared | dedicated) if is_one_set else None,
        cpu_shared_set=None if is_one_set else format_mask(shared),
        cpu_dedicated_set=None if is_one_set else format_mask(dedicated),
        reserved_huge_pages=tuple(
            ReservedPages(cell.id, pages.size_kb, pages.reserved) for cell in cells for pages in cell.pages
        ),
        device_spec=parse_specs(row.device_spec),
        report_in_placement=row.cards_in_placement,
    )


class ReportRouter:
    """Passes the reports of the one agent of a twin to the cells of the hosts that they are about.

    by_cell: the handlers of `AgentReports` by the UUID of their cell.
    """

    def __init__(self, twin: Twin, by_cell: Mapping[str, Mapping[str, Handler]]) -> None:
        self._by_cell = by_cell
        self._cell_of = {row.host: row.cell for row in twin.hosts}
        self._counts = Counter(self._cell_of.values())

    def handlers(self) -> dict[str, Handler]:
        """Return the RPC handlers by method name, for `Bus.serve`."""
        return {
            calls.agent_beat.name: self._pass_heartbeat,
            calls.host_reports.name: self._pass_host_reports,
            migration_progress.name: self._pass_progress,
            **{row.name: partial(self._pass_change, row.name) for row in (calls.guest_changed, calls.follow_guest)},
        }

    def _pass_heartbeat(self, ctx: Context, message: AgentHeartbeat) -> HeartbeatReply:
        parts = {cell: msgspec.structs.replace(message, hosts=count) for cell, count in self._counts.items()}
        return self._ask(calls.agent_beat.name, ctx, parts)

    def _pass_host_reports(self, ctx: Context, message: HostReports) -> HeartbeatReply:
        parts = {}
        for cell in self._counts:
            reports = tuple(report for report in message.reports if self._cell_of[report.host] == cell)
            if reports or not message.reports:  # a message without reports has the metrics of all hosts
                parts[cell] = msgspec.structs.replace(message, reports=reports)
        return self._ask(calls.host_reports.name, ctx, parts)

    def _pass_progress(self, ctx: Context, message: ProgressReport) -> None:
        for cell in self._counts:  # only one has the migration
            self._by_cell[cell][migration_progress.name](ctx, message)

    def _pass_change(self, name: str, ctx: Context, message: GuestChanged) -> Any:
        return self._by_cell[self._cell_of[message.host]][name](ctx, message)

    def _ask(self, name: str, ctx: Context, parts: Mapping[str, Any]) -> HeartbeatReply:
        replies: list[HeartbeatReply] = [self._by_cell[cell][name](ctx, part) for cell, part in parts.items()]
        checked = [reply.disabled for reply in replies if reply.disabled is not None]
        return HeartbeatReply(
            unknown=any(reply.unknown for reply in replies),
            disabled=sum(checked, ()) if len(checked) == len(replies) else None,
            refused=tuple(host for reply in replies for host in reply.refused),
            evacuated=tuple(guest for reply in replies for guest in reply.evacuated),
            time=clock.utcnow(),
            stored=all(reply.stored for reply in replies),
            outdated=any(reply.outdated for reply in replies),
        )
