"""Compares what `kilonova import host` has reported with Nova's servers, as the agents will after the switch."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from datetime import timedelta
from functools import cache
from typing import Final

import msgspec

from kilonova.bus.guest import GuestSpec
from kilonova.core.server import BlockDevice, Server, ServerExtra
from kilonova.takeover import obstacle_kinds
from kilonova.takeover.importing.host_import import LIBVIRT, CellHosts
from kilonova.takeover.importing.server_import import ConvertedServer
from kilonova.takeover.importing.server_reading import NovaServer
from kilonova.takeover.problems import Obstacle, Report
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.nova import guest_facts, remedies
from kilonova.virt.libvirt.nova.guest_facts import GuestFacts
from kilonova.virt.libvirt.nova.host_report import HostReport
from kilonova.virt.libvirt.validation import HardwareChecker
from kilonova.workflows.steps import disks, guest_spec

_AGAIN: Final = "Then check the host again. Or name it with --set-aside."
_ROUNDING: Final = timedelta(seconds=1)  # Nova stores whole seconds


class HostChecks:
    """The reports of one cell's hosts. `describe` is called for each existing server, and then `finish`.

    name_template: `[DEFAULT] instance_name_template`.
    """

    def __init__(self, hosts: CellHosts, reports: Mapping[str, HostReport], name_template: str) -> None:
        self._hosts, self._name_template = hosts, name_template
        self._libvirt = {host for host, node in hosts.nodes.items() if node["hypervisor_type"] == LIBVIRT}
        sent = {host: reports[host] for host in self._libvirt & reports.keys()}
        self._reports = {host: row for host, row in sent.items() if row.node_uuid in (None, hosts.nodes[host]["uuid"])}
        self._of_other_machines = {host: row.node_uuid for host, row in sent.items() if host not in self._reports}
        self._guests = {(host, row.uuid): row for host, report in self._reports.items() for row in report.guests}
        self._unclaimed = set(self._guests)
        self._any_host = HardwareChecker()
        self._outdated: set[str] = set()
        self._get_machine, self._get_digest = cache(self._restore_machine), cache(self._digest_machine)

    def may_have_guest(self, server: NovaServer) -> bool:
        """Return whether a server is on a host with libvirt."""
        return self._get_host(server) in self._libvirt

    def _get_host(self, server: NovaServer) -> str:
        return str((self._hosts.find_node(server.instance["host"]) or {}).get("host"))

    def find_guest(self, server: NovaServer) -> GuestFacts | None:
        """Return what its host has reported about a server's guest, unless the server has changed since."""
        report = self._reports.get(host := self._get_host(server))
        return self._guests.get((host, server.uuid)) if report and not has_changed_since(server, report) else None

    def describe(self, server: NovaServer) -> object:
        """Return all that the checks of a server depend on, beside its rows."""
        host = self._get_host(server)
        self._unclaimed.discard((host, server.uuid))
        if (report := self._reports.get(host)) is None:
            return None
        if has_changed_since(server, report):
            self._outdated.add(host)
        return self._get_digest(host), self.find_guest(server)

    def find_conflicts(self, source: NovaServer, server: ConvertedServer, subject: str) -> Iterator[Obstacle]:
        """Yield what would keep an agent from adopting a server's guest. Of a newer guest, only the rows are known.

        A server that is on no host with libvirt must suit one with every feature.
        """
        report = self._reports.get(host := self._get_host(source))
        if host not in self._libvirt and source.instance["launched_at"]:
            try:
                self._any_host.check(self._build_spec(server, None))
            except (GuestAborted, GuestFailed) as error:
                yield obstacle_kinds.HARDWARE.of(subject, str(error.details["reason"]))
        if report is None or (machine := self._get_machine(host)) is None:
            return
        facts = self.find_guest(source)
        if facts is None and not has_changed_since(source, report):
            return  # it has no domain
        spec = self._build_spec(server, facts)
        facts = facts or GuestFacts(source.uuid, "")
        for problem, remedy in guest_facts.find_conflicts(
            machine, report.cells, facts, guest_facts.add_devices(spec, facts)
        ):
            if facts.name or not _depends_on_devices(spec):
                yield obstacle_kinds.GUEST.of(subject, problem, f"{remedy} {_AGAIN}")

    def _restore_machine(self, host: str) -> Hypervisor | None:
        return self._reports[host].restore_host()

    def _digest_machine(self, host: str) -> str:
        report = self._reports[host]
        return hashlib.blake2b(msgspec.json.encode([report.settings, report.os_vif, report.cells])).hexdigest()

    def _build_spec(self, converted: ConvertedServer, facts: GuestFacts | None) -> GuestSpec:
        (extra,), instance = converted.cell_rows["instance_extra"], converted.instance
        server = Server(
            **instance | {"system_metadata": (facts.choices if facts else {}) | instance["system_metadata"]}
        )
        devices = (msgspec.convert(row, BlockDevice) for row in converted.cell_rows["block_device_mapping"])
        spec = guest_spec.describe_guest(
            self._name_template,
            server,
            ServerExtra(pci_requests=extra["pci_requests"]),
            server.network_info,
            [disks.to_disk(device) for device in devices if not device.no_device],
        )
        return msgspec.structs.replace(spec, numa_topology=extra["numa_topology"] or "")

    def list_unclaimed(self) -> set[str]:
        """Return the UUIDs of the reported guests whose servers are not on their hosts."""
        return {uuid for _, uuid in self._unclaimed}

    def finish(self, servers: Mapping[str, NovaServer], report: Report) -> Iterator[tuple[str, Obstacle]]:
        """Yield the other obstacles with their hosts. servers: those of `list_unclaimed` that the cell has."""
        report.unchecked_hosts += sorted(self._libvirt - self._reports.keys() - self._of_other_machines.keys())
        owners = {node["uuid"]: f"that of {host}" for host, node in self._hosts.nodes.items()}
        for host, found in sorted(self._of_other_machines.items()):
            uuid, remedy = self._hosts.nodes[host]["uuid"], "Set [DEFAULT] host and state_path as for nova-compute."
            problem = f"Its check comes from a machine whose compute_id is {owners.get(found, found)}, and not {uuid}."
            yield host, obstacle_kinds.GUEST.of(f"host {host}", problem, f"{remedy} {_AGAIN}")
        for host, checked in sorted(self._reports.items()):
            for subject, problem, remedy in checked.obstacles:
                yield host, obstacle_kinds.GUEST.of(f"{subject} on {host}", problem, f"{remedy} {_AGAIN}".strip())
        for host, uuid in sorted(self._unclaimed):
            if uuid not in servers or not has_changed_since(servers[uuid], self._reports[host]):
                subject = f"guest {uuid} ({self._guests[host, uuid].name}) on {host}"
                problem = self._describe_unclaimed(servers.get(uuid))
                yield host, obstacle_kinds.GUEST.of(subject, problem, f"{remedies.UNDEFINE} {_AGAIN}")
        report.outdated_hosts += sorted(self._outdated)

    def _describe_unclaimed(self, server: NovaServer | None) -> str:
        if server is None:
            return "Its cell has no such server. First make sure that --config-file names the databases that Nova uses."
        if server.is_deleted or not server.instance["host"]:
            return "Its server is deleted." if server.is_deleted else "Its server has no host."
        problem = f"Its server is on {server.instance['host']}."
        if (host := self._get_host(server)) in self._reports and (host, server.uuid) not in self._guests:
            return f"{problem} That has no domain for it, so first make sure that it has the latest disks."
        return problem


def has_changed_since(server: NovaServer, report: HostReport) -> bool:
    """Return whether a server may have changed after its host began a check."""
    return server.changed_at + _ROUNDING > report.checked_at


def _depends_on_devices(spec: GuestSpec) -> bool:
    """Return whether a guest's definition needs devices that only its domain names."""
    return bool(spec.pci_requests) or any("VGPU" in key for key in spec.flavor.get("extra_specs") or {})
