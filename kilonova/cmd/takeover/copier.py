"""Runs the passes of an import between the two deployments that a command line names."""

from __future__ import annotations

import argparse
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from kilonova.cells.cell_databases import Cells
from kilonova.cells.cell_urls import ConfiguredUrls
from kilonova.cmd.support import nova_options
from kilonova.cmd.support.progress import ProgressPrinter
from kilonova.cmd.support.service_process import BadConfiguration
from kilonova.cmd.takeover import deployments
from kilonova.compute import settings
from kilonova.conf import database_urls
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.url_masking import mask_database_url, mask_transport_url
from kilonova.db import schema_sync
from kilonova.operate.placement import importer as placement_importer
from kilonova.operate.settings_check import review_files
from kilonova.placement.store import db_sync
from kilonova.placement.store.claims import IncompleteConsumer
from kilonova.sql.connectivity import DatabaseRejected, DatabaseUnreachable, translate_errors
from kilonova.sql.engine import Database
from kilonova.sql.migrate import DatabaseOfOpenStack
from kilonova.takeover import next_step, obstacle_kinds, source, target
from kilonova.takeover.activity import ActivityWatch
from kilonova.takeover.brokers import Brokers
from kilonova.takeover.importing import cell_creation, importer, last_pass
from kilonova.takeover.importing.neighbours import Neighbours
from kilonova.takeover.problems import Obstacle, Report
from kilonova.takeover.source import NovaSource, NovaUrls
from kilonova.wiring.service_users import ServiceUsers

_CONTROL_PLANE: Final = ("api", "conductor", "scheduler", "metadata", "consoleproxy")
_STOP: Final = "Stop and disable it."
_MUST_AGREE: Final = ("DEFAULT.instance_name_template", "api.dhcp_domain", "neutron.metadata_proxy_shared_secret")


@dataclass(frozen=True)
class Copier:
    """The passes of one command. Methods raise TakeoverRefused, and the errors of the databases and the neighbours.

    nova, ours: the configurations.
    words: see `next_step.record`.
    """

    arguments: argparse.Namespace
    nova: Any
    ours: Any
    placement: Sequence[Path] | None = None
    rewrite: bool = False
    set_aside: Sequence[str] = ()
    words: dict[str, list[str]] | None = None

    @property
    def urls(self) -> NovaUrls:
        cells = nova_options.get_cell_urls(self.arguments)
        return NovaUrls.from_conf(self.nova, cells, use_mappings=self.arguments.use_cell_mappings or not cells)

    @property
    def _configured(self) -> tuple[ConfiguredUrls, ConfiguredUrls]:
        ours, theirs = (ConfiguredUrls(conf.database.connection, conf.transport_url) for conf in (self.ours, self.nova))
        return ours, theirs

    def check(self) -> Report:
        """Make the checks of a pass, and write nothing. What cannot be reached is a warning: this may be a dump."""
        warnings: list[str] = []
        with source.open_source(self.urls) as opened, self._open_copy(opened, warnings) as copy:
            try:
                neighbours = deployments.connect_neighbours(self.ours)
                neighbours.probe()
            except KilonovaError as error:
                warnings.append(f"Nothing was compared with Neutron, Cinder and Placement: {error.text}")
                neighbours = Neighbours()
            options = self._build_options(neighbours, copy, warnings)
            report = importer.run_pass(opened, copy, replace(options, dry_run=True))
        report.warnings += warnings
        return self._complete(report, dry_run=True)

    @contextmanager
    def _open_copy(self, opened: NovaSource, warnings: list[str]) -> Iterator[importer.Target | None]:
        """Check Kilonova's databases as a pass would, and yield them unless a pass has yet to create some."""
        with ExitStack() as stack:
            found = None
            try:
                if self.arguments.into and cell_creation.has_tables(deployments.get_api_url(self.ours)):
                    cells = stack.enter_context(deployments.open_kilonova(self.ours))
                    if not (target.check_api(cells.api) and cell_creation.is_due(opened, cells.api, *self._configured)):
                        found = target.check(opened, cells, *self._configured)
                elif self.arguments.into:
                    cell_creation.plan(opened, (), *self._configured)
            except (DatabaseUnreachable, DatabaseRejected) as error:
                warnings.append(f"Kilonova's databases were not checked: {error.text}")
            yield found

    @contextmanager
    def open_kilonova(self) -> Iterator[Cells]:
        """Open Kilonova's databases. The API database is created if it is missing."""
        if not cell_creation.has_tables(url := deployments.get_api_url(self.ours)):
            with source.open_source(self.urls) as opened:
                cell_creation.plan(opened, (), *self._configured)
            cell_creation.ensure_tables(url, schema_sync.prepare_api)
        with deployments.open_kilonova(self.ours) as cells:
            yield cells

    def copy(self, cells: Cells, *, is_last: bool = False, leave_out_damaged: bool = False) -> Report:
        """Run a pass. The first creates the missing cells."""
        with source.open_source(self.urls) as opened, translate_errors(cells.api):
            warnings = [
                f"The cell {name} is new: {mask_database_url(database)}, {mask_transport_url(transport)}"
                for name, database, transport in cell_creation.create(opened, cells.api, *self._configured)
            ]
            cells.refresh()
            copy = target.prepare(opened, cells, *self._configured)
            options = self._build_options(deployments.connect_neighbours(self.ours), copy, warnings)
            report = importer.run_pass(
                opened, copy, replace(options, is_last=is_last, leave_out_damaged=leave_out_damaged)
            )
        report.warnings += warnings
        self._complete(report, dry_run=False, is_last=is_last)
        next_step.record(cells.api, report, self.set_aside, **self.words or {})
        return report

    def switch(self, cells: Cells, *, leave_out_damaged: bool) -> Report:
        """Run the last pass, and switch unless something stands in the way."""
        with source.open_source(urls := self.urls) as opened:
            watched = [urls.api, *(cell.url for cell in opened.cells)]
            brokers, warnings = Brokers(self.nova, self.ours, None, use_mappings=True), list[str]()
            running = sorted({host for cell in opened.cells for host in brokers.list_running(warnings, cell)})
        watch = ActivityWatch("Nova", watched, self.nova.report_interval)

        def copy() -> Report:
            transport = ServiceUsers(self.ours).create_transport("keystone")
            unmet = list(last_pass.find_unmet_conditions(cells.api, transport, replaces_placement=bool(self.placement)))
            report = self.copy(cells, is_last=True, leave_out_damaged=leave_out_damaged)
            problem = "Its nova-compute still listens at the broker."
            report.obstacles += [*unmet, *(obstacle_kinds.RUNNING.of(f"host {h}", problem, _STOP) for h in running)]
            report.warnings += warnings
            return report.without_leftovers() if leave_out_damaged else report

        return last_pass.switch(cells, watch, copy)

    def _build_options(
        self, neighbours: Neighbours, copy: importer.Target | None, warnings: list[str]
    ) -> importer.PassOptions:
        brokers = Brokers(self.nova, self.ours, copy, self.urls.use_mappings or bool(copy))
        ours = settings.from_conf(self.ours)
        return importer.PassOptions(
            neighbours,
            partial(brokers.fetch, warnings),
            ours.pci_aliases,
            ours.instance_name_template,
            self.set_aside,
            rewrite=self.rewrite,
            progress=ProgressPrinter(),
        )

    def _complete(self, report: Report, *, dry_run: bool, is_last: bool = False) -> Report:
        review = review_files(self.arguments.into or self.arguments.config_file, _CONTROL_PLANE)
        report.warnings += review.warnings
        report.obstacles += [*(obstacle_kinds.OPTION.of("option", text) for text in review.errors)]
        report.obstacles += self._compare_options()
        if report.outdated_hosts:
            advice = "" if is_last else " Check these hosts again before the switch."
            report.warnings.append(
                f"Servers have changed since the checks of {next_step.list_names(report.outdated_hosts)}, whose agents"
                f" may set them aside.{advice}"
            )
        if self.placement:
            _copy_placement(self.placement, report, dry_run=dry_run)
        return report

    def _compare_options(self) -> Iterator[Obstacle]:
        for key in _MUST_AGREE:
            group, _, name = key.partition(".")
            theirs, ours = (conf[name] if group == "DEFAULT" else conf[group][name] for conf in (self.nova, self.ours))
            if theirs != ours:
                problem = "Its values differ, which guests would notice."
                yield obstacle_kinds.OPTION.of(f"option [{group}] {name}", problem, "Use Nova's.")


def _copy_placement(files: Sequence[Path], report: Report, *, dry_run: bool) -> None:
    theirs, ours = deployments.get_placement_urls(files)
    conf = deployments.load(files[1:], "placement")
    owner = IncompleteConsumer(
        conf.placement.incomplete_consumer_project_id, conf.placement.incomplete_consumer_user_id
    )
    with ExitStack() as stack:
        if dry_run and not cell_creation.has_tables(ours):
            ours = f"sqlite:///{stack.enter_context(tempfile.TemporaryDirectory())}/placement.db"
        cell_creation.ensure_tables(ours, db_sync.prepare)
        database: Database = database_urls.build_opener(conf, "placement_database")(ours)
        stack.callback(database.dispose)
        options = placement_importer.ImportOptions(dry_run=dry_run, incomplete=owner)
        try:
            result = placement_importer.run(database, theirs, options, ProgressPrinter())
        except DatabaseOfOpenStack as error:
            text = f"{files[1]} names a database of OpenStack. The second file of --placement must be Kilonova's."
            raise BadConfiguration(text) from error
    counted = (row for row in result.compared if row.what in ("providers", "consumers"))
    report.copied.update({f"{row.what} in Placement": row.source for row in counted})
    report.warnings += [f"Placement: {note}." for note in result.notes]
    if not result.equal:
        report.obstacles.append(obstacle_kinds.PLACEMENT.of("Placement", "Its copy would differ."))
