"""Builds the files of a twin in an empty directory, from one snapshot of each database of Nova and Placement."""

from __future__ import annotations

import zipfile
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

from kilonova.all_in_one import database_templates
from kilonova.cells.cell_databases import CELL0, Cells
from kilonova.conf.all_in_one import TWIN_ARCHIVE
from kilonova.conf.database_urls import CELL0_FILE
from kilonova.conf.twin import Twin
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.db.queries import cell_mappings
from kilonova.sql.engine import Database
from kilonova.takeover.importing import importer
from kilonova.takeover.importing.server_import import ConvertedServer
from kilonova.takeover.obstacles import describe_server
from kilonova.takeover.problems import Report, RowDamaged, TakeoverRefused
from kilonova.takeover.rows import parsing
from kilonova.takeover.source import NovaSource, NovaUrls, open_source
from kilonova.takeover.twin import redaction
from kilonova.takeover.twin.guests import GuestWriter
from kilonova.takeover.twin.hosts import CellHosts, Hosts
from kilonova.takeover.twin.networks import NetworkWriter
from kilonova.takeover.twin.placeholders import ImageWriter, ProjectWriter, VolumeWriter
from kilonova.takeover.twin.providers import CopiedPlacement
from kilonova.virt.simulated.store import GuestStore

Opener = Callable[[str, str], Database]
"""Creates and opens a database of the twin, given the name of its file and of its schema."""


@dataclass(frozen=True)
class Sources:
    """The databases that a twin is copied from. down_time: Nova's `service_down_time` in seconds."""

    nova: NovaUrls
    placement: str
    down_time: float


def build(sources: Sources, directory: Path, progress: importer.Progress) -> tuple[Twin, Report]:
    """Write the twin's archive into a directory. The report's obstacles name what the twin lacks.

    Raises TakeoverRefused, ConfigError, OSError and the errors of the databases.
    """
    state = directory / "state"
    (state / "databases").mkdir(parents=True)
    with ExitStack() as stack:

        def open_database(name: str, schema: str) -> Database:
            path = state / "databases" / name
            database_templates.create_missing(path, schema, durable=False)
            database = Database(f"sqlite:///{path}", synchronous="off")
            stack.callback(database.dispose)
            return database

        source = redaction.narrow(stack.enter_context(open_source(sources.nova)))
        guests = stack.enter_context(closing(GuestStore(str(state / "guests.db"), "off")))
        twin, report = _Copy(source, sources, open_database, guests, state, progress).run()
    with zipfile.ZipFile(directory / TWIN_ARCHIVE, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for path in sorted(state.rglob("*")):
            archive.write(path, path.relative_to(state))
    return twin, report


class _Copy:
    """One run of copying. Placement comes first, so that it is read at nearly the same time as Nova's snapshots."""

    def __init__(
        self,
        source: NovaSource,
        sources: Sources,
        open_database: Opener,
        store: GuestStore,
        state: Path,
        progress: importer.Progress,
    ) -> None:
        self._source, self._down_time, self._open, self._progress = source, sources.down_time, open_database, progress
        self._cell_uuids = tuple(cell.uuid for cell in source.cells if cell.uuid != CELL0)
        if not self._cell_uuids:
            raise TakeoverRefused(reason="Nova has no cell other than cell0, and so no hosts.")
        self._report, self._hosts = Report(), Hosts()
        self._copied: set[str] = set()
        database = open_database("placement.db", "placement")
        self._placement = CopiedPlacement(database, sources.placement, progress, self._report)
        self._guests = GuestWriter(store, self._placement, self._hosts.held)
        self._networks = NetworkWriter(open_database("network.db", "network"))
        self._volumes = VolumeWriter(open_database("volumes.db", "volumes"))
        self._projects = ProjectWriter(open_database("identity.db", "identity"))
        self._images = ImageWriter(open_database("images.db", "images"), state / "images")

    def run(self) -> tuple[Twin, Report]:
        copied_at, cells = str(clock.iso_z(clock.utcnow())), self._create_cells()
        by_cell = {cell.uuid: CellHosts(cell, self._report) for cell in self._source.cells}
        for cell in self._source.cells:
            self._networks.add_networks(cell.database)
            for host, server, address in by_cell[cell.uuid].list_held_devices():
                self._hosts.held.setdefault((host, server), []).append(address)
        target = importer.Target(cells, {uuid: uuid for uuid in by_cell})
        report = importer.run_pass(self._source, target, importer.PassOptions(edit=self._add, progress=self._progress))
        for uuid in self._cell_uuids:
            by_cell[uuid].copy(cells.database(uuid), self._placement, self._down_time, self._hosts)
        up, down = tuple(self._hosts.up), tuple(self._hosts.down)
        if not up + down:
            raise TakeoverRefused(reason="Nova has no compute nodes that Kilonova can simulate.")
        if up and not any(self._placement.has_provider(host.uuid) for host in up):
            raise TakeoverRefused(reason="Placement's database has none of Nova's hosts: it is that of another cloud.")
        report.obstacles = [row for row in report.obstacles if row.subject not in self._copied] + self._report.obstacles
        report.warnings = self._report.warnings
        has_images = bool(self._images.created)
        return Twin(
            copied_at=copied_at, cells=self._cell_uuids, hosts=up, down_hosts=down, has_images=has_images
        ), report

    def _create_cells(self) -> Cells:
        """Register Nova's cells without their URLs. In place of one, a cell has the name of its file."""
        api, names = self._open("api.db", "api"), {cell.uuid: cell.name for cell in self._source.cells}
        for uuid, file in ({CELL0: f"{CELL0_FILE}.db"} | Twin(cells=self._cell_uuids).cell_files).items():
            cell_mappings.ensure(
                api, uuid, names.get(uuid, "cell0"), "none:///" if uuid == CELL0 else "local:///", file
            )
        return Cells(api, lambda file: self._open(file, "cell"))

    def _add(self, converted: ConvertedServer) -> ConvertedServer | None:
        server, subject = redaction.redact(converted), describe_server(converted.instance)
        (mapping,) = server.api_rows["instance_mappings"]
        nova = next(cell.database for cell in self._source.cells if cell.uuid == mapping["cell_uuid"])
        try:
            with parsing("instance_info_caches.network_info"):
                self._networks.add_ports(server.instance)
            self._volumes.add(server)
            self._guests.add(server, nova)
        except RowDamaged as error:
            self._report.add_damage(subject, f"{error}.")
            return None
        self._projects.add(server.instance)
        self._images.add(server)
        self._copied.add(subject)
        return server
