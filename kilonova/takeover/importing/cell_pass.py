"""The part of a pass that copies the servers of one cell: it repairs, converts, checks and writes them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from kilonova.cells.cell_databases import CELL0
from kilonova.clients.placement import ProviderNotFound
from kilonova.core import states
from kilonova.core.errors import Unavailable
from kilonova.takeover import obstacle_kinds, obstacles
from kilonova.takeover.importing import (
    disk_repairs,
    interface_repairs,
    repairs,
    server_import,
    server_reading,
    server_repairs,
)
from kilonova.takeover.importing.host_checks import HostChecks
from kilonova.takeover.importing.host_import import CellHosts
from kilonova.takeover.importing.pass_options import PassOptions
from kilonova.takeover.importing.repairs import ServerRepairs
from kilonova.takeover.importing.server_import import ConvertedServer
from kilonova.takeover.importing.server_reading import NovaServer
from kilonova.takeover.importing.server_writing import CellWriter
from kilonova.takeover.problems import Obstacle, Report, RowDamaged
from kilonova.takeover.rows import Row, parsing
from kilonova.takeover.source import NovaCell, NovaSource

_OF_GUEST: Final = (
    obstacle_kinds.GUEST.name, obstacle_kinds.HARDWARE.name, obstacle_kinds.ENCRYPTED_DISKS.name,
    obstacle_kinds.PORT_BINDING.name,
)  # fmt: skip
"""The obstacles that do not block the switch on a host that is set aside."""
_NEED_MAPPING: Final = (obstacle_kinds.RESCUE.name, obstacle_kinds.STATE.name)
"""The obstacles whose remedies need Nova's API, which finds no server without a mapping. Kilonova's API does."""
_OTHER_CELL: Final = "they are former copies of servers that another cell has"


class CellPass:
    """One pass over a cell's servers. uuid: the cell's in Kilonova. writer: None if there is no copy."""

    def __init__(
        self,
        source: NovaSource,
        cell: NovaCell,
        uuid: str,
        writer: CellWriter | None,
        hosts: CellHosts,
        checks: HostChecks,
        settings: server_repairs.Settings,
        options: PassOptions,
        report: Report,
    ) -> None:
        self._source, self._cell, self._uuid, self._writer = source, cell, uuid, writer
        self._hosts, self._checks, self._settings = hosts, checks, settings
        self._options, self._neighbours, self._report = options, options.neighbours, report
        self._placed: dict[str, dict[str, str]] = {}
        self._copies: dict[str, list[tuple[NovaCell, Row]]] = {}

    def run(self) -> None:
        """Copy the servers. Raises the errors of the databases and of the neighbours' clients."""
        database = self._cell.database
        total, done, after = database.count("instances"), 0, 0
        for page in server_reading.iter_pages(database):
            self._copy(page, after, page[-1]["id"])
            done, after = done + len(page), page[-1]["id"]
            self._options.progress(f"servers of {self._cell.name}", done, total)
        self._copy([], after, None)
        if not self._options.is_last:
            server_reading.count_rows(database, self._report)
        self._finish()

    def convert(self, uuids: Iterable[str]) -> list[ConvertedServer]:
        """Repair, convert and check some existing servers in place of `run`, and write nothing."""
        servers = self._read(uuids)
        for server in servers:
            self._checks.describe(server)
        converted = self._convert([(server, "") for server in servers])
        self._finish()
        return [server for server, _ in converted.values()]

    def _finish(self) -> None:
        unclaimed = {row.uuid: row for row in self._read(self._checks.list_unclaimed())}
        for host, obstacle in self._checks.finish(unclaimed, self._report):
            self._add_obstacle(host, obstacle)
        self._check_allocations()

    def _read(self, uuids: Iterable[str]) -> list[NovaServer]:
        return server_reading.read(self._source.api, self._cell.database, list(uuids), self._hosts.find_node)

    def _copy(self, page: list[Row], after: int, last: int | None) -> None:
        """Copy a page. `stored` ends with the servers that are no longer to be in the copy."""
        stored = self._writer.read_fingerprints(after, last) if self._writer else {}
        known = {} if self._options.rewrite else dict(stored)
        settled = {row["uuid"]: mark for row in page if (mark := server_reading.fingerprint_settled(row))}
        unread = {uuid for uuid, mark in settled.items() if known.get(uuid) == mark}
        self._report.copied["deleted servers"] += len(unread)
        due: list[tuple[NovaServer, str]] = []
        for server in self._read(row["uuid"] for row in page if row["uuid"] not in unread):
            described = None if server.is_deleted else self._checks.describe(server)
            mark = settled.get(server.uuid) or server.fingerprint(described)
            if known.get(server.uuid) == mark and (server.is_deleted or self._options.is_last):
                unread.add(server.uuid)
                self._count(server)
            else:
                due.append((server, mark))
        converted = self._convert(due)
        changed = [entry for uuid, entry in converted.items() if known.get(uuid) != entry[1]]
        self._report.written += len(changed)
        if self._writer and not self._options.dry_run:
            self._writer.remove(sorted(stored.keys() - unread - converted.keys()))
            self._writer.replace(changed)

    def _convert(self, due: list[tuple[NovaServer, str]]) -> dict[str, tuple[ConvertedServer, str]]:
        self._find_copies(server for server, _ in due)
        existing = [server for server, _ in due if not server.is_deleted]
        self._neighbours.neutron.load_subnets({net for row in existing for net in server_import.list_networks(row)})
        ports = self._neighbours.neutron.list_ports([server.uuid for server in existing])
        return {
            server.uuid: entry
            for server, mark in due
            if (entry := self._process(server, mark, None if ports is None else ports.get(server.uuid, [])))
        }

    def _process(self, server: NovaServer, mark: str, ports: list[Row] | None) -> tuple[ConvertedServer, str] | None:
        """Return a server to write with its fingerprint, which is `mark` only if the last pass need not look again."""
        notes = ServerRepairs(server.uuid, obstacles.describe_server(server.instance))
        if not self._belongs_here(server, notes):
            return None
        try:
            server = server_repairs.complete(server, self._settings, notes)
            server = server if server.is_deleted else self._repair(server, ports, notes)
            converted = server_import.convert(server, self._uuid, self._neighbours.neutron)
            found = [] if server.is_deleted else self._check(server, converted, notes.subject)
            found = [row for row in found if not (row.kind in _NEED_MAPPING and notes.has(repairs.MAPPING))]
        except RowDamaged as error:
            self._report.add_damage(notes.subject, f"{error}.", dispensable=server.is_deleted)
            return None
        for obstacle in found:
            self._add_obstacle(server.instance["host"], obstacle)
        if (edited := self._options.edit(converted)) is None:
            return None
        self._count(server)
        if server.is_deleted:
            return edited, mark
        self._report.repairs += notes.found
        if server.node_uuid:
            self._placed.setdefault(server.node_uuid, {})[server.uuid] = notes.subject
        return edited, server.fingerprint(mark) if found or notes.found else mark

    def _repair(self, server: NovaServer, ports: list[Row] | None, notes: ServerRepairs) -> NovaServer:
        server = server_repairs.repair(server, self._settings, self._hosts, notes)
        instance = server.instance
        was_built = instance["host"] or instance["launched_at"]
        if instance["task_state"] or instance["vm_state"] == states.BUILDING or not was_built:
            return server
        if ports is not None:
            server = interface_repairs.repair(server, ports, self._neighbours.neutron, notes)
        guest, may_have_guest = self._checks.find_guest(server), self._checks.may_have_guest(server)
        return disk_repairs.repair(server, self._neighbours.cinder, guest, notes, may_have_guest=may_have_guest)

    def _check(self, server: NovaServer, converted: ConvertedServer, subject: str) -> list[Obstacle]:
        found = list(obstacles.find_common(converted.cell_rows))
        if found or server.instance["host"] in self._hosts.unserved:
            return found
        with parsing("instance_info_caches.network_info"):
            found += obstacles.find_for_import(server, converted, self._options.aliases)
            return found or list(self._checks.find_conflicts(server, converted, subject))

    def _add_obstacle(self, host: str | None, obstacle: Obstacle) -> None:
        if obstacle.kind in _OF_GUEST and self._hosts.is_set_aside(host):
            self._report.warnings.append(f"Set aside: {obstacle.subject}: {obstacle.problem}")
        else:
            self._report.obstacles.append(obstacle)

    def _find_copies(self, servers: Iterable[NovaServer]) -> None:
        """Look in all cells for the servers that are not mapped to this one."""
        here = self._cell.mapping["id"]
        self._copies = {row.uuid: [] for row in servers if row.get_one("instance_mappings").get("cell_id") != here}
        for cell in self._source.cells:
            for row in cell.database.read("instances", "uuid", list(self._copies)):
                self._copies[row["uuid"]].append((cell, row))

    def _belongs_here(self, server: NovaServer, notes: ServerRepairs) -> bool:
        """Return whether to copy a server from this cell. A failed build or move can leave it in two."""
        if server.uuid == CELL0:
            self._report.left_out["instances", server_reading.MARKER] += 1
            return False
        mapped = server.get_one("instance_mappings").get("cell_id")
        if server.uuid not in self._copies:
            return True
        cell, _row = max(self._copies[server.uuid], key=lambda copy: _rank(copy[0], copy[1], mapped))
        if cell is self._cell:
            notes.add(repairs.MAPPING, self._cell.name)
        elif server.is_deleted or server.instance["hidden"] or not server.instance["host"]:
            self._report.left_out["instances", _OTHER_CELL] += 1
        else:
            problem = f"It is mapped to {cell.name}, and also has rows with a host in {self._cell.name}."
            self._report.add_damage(notes.subject, problem, dispensable=True)
        return cell is self._cell

    def _count(self, server: NovaServer) -> None:
        self._report.copied["deleted servers" if server.is_deleted else "servers"] += 1

    def _check_allocations(self) -> None:
        """Report the servers that Placement does not have on their hosts. During the last pass, it may be stopped."""
        placement = None if self._options.is_last else self._neighbours.placement
        for node, servers in self._placed.items() if placement else ():
            assert placement is not None
            try:
                consumers = placement.get_provider_allocations(node)
            except ProviderNotFound:
                consumers = {}
            except Unavailable as error:
                self._report.warnings.append(f"The allocations in {self._cell.name} were not checked: {error.text}")
                return
            self._report.repairs += [repairs.ALLOCATION.of(servers[uuid]) for uuid in servers if uuid not in consumers]


def _rank(cell: NovaCell, instance: Row, mapped: int | None) -> tuple[bool, ...]:
    return cell.mapping["id"] == mapped, instance["deleted"] == 0, not instance["hidden"], cell.uuid != CELL0
