"""`kilonova import nova`: checks Nova's databases, copies them, or makes the last pass and switches."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support import nova_options, takeover_output
from kilonova.cmd.support.progress import ProgressPrinter
from kilonova.cmd.support.service_process import BadConfiguration
from kilonova.cmd.takeover import deployments
from kilonova.core.data_classes import dataclass

if TYPE_CHECKING:
    from kilonova.cells.cell_databases import Cells
    from kilonova.takeover.problems import Obstacle, Report
    from kilonova.takeover.source import NovaUrls

_CONTROL_PLANE: Final = ("api", "conductor", "scheduler", "metadata", "consoleproxy")
_MUST_AGREE: Final = ("DEFAULT.instance_name_template", "api.dhcp_domain", "neutron.metadata_proxy_shared_secret")


def add_source_options(parser: argparse.ArgumentParser, *, needs_target: bool) -> None:
    """Add the options that name both deployments."""
    deployments.add_files(parser, "--config-file", "a controller of Nova")
    deployments.add_files(parser, "--into", "a controller of Kilonova", required=needs_target)
    nova_options.add_cell_options(parser)


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options of `kilonova import nova`."""
    add_source_options(parser, needs_target=False)
    deployments.add_report_options(parser, "only read: list what would be copied, and what stands in the way")
    deployments.add_placement_option(parser, "copy")
    add = parser.add_argument
    add("--rewrite", action="store_true", help="copy every server again, also those that have not changed")
    add("--final", action="store_true", help="make the last pass, after which Kilonova runs the cloud")
    add(
        "--leave-out-damaged",
        action="store_true",
        help="with --final: switch without damaged rows that no server needs",
    )


def run(arguments: argparse.Namespace) -> int:
    """Run one pass, and print its report."""
    _check_options(arguments)
    nova = deployments.load(arguments.config_file)
    ours = deployments.load(arguments.into) if arguments.into else None
    copier = Copier(arguments, nova, ours or nova, placement=arguments.placement, rewrite=arguments.rewrite)
    if arguments.dry_run:
        report = copier.check()
        done = "Nothing was written."
    else:
        with deployments.open_kilonova(ours) as cells:
            deployments.require_placement_choice(arguments, cells)
            report = copier.switch(cells) if arguments.final else copier.copy(cells)
            _record_placement(arguments, cells)
        done = f"The copy is up to date ({report.written} servers written)."
    if report.obstacles:
        done += f" Obstacles to the switch: {len(report.obstacles)}."
    else:
        placement = "its Placement, " if arguments.placement else ""
        done += (
            f" Kilonova now runs the cloud: start {placement}the conductors and schedulers, and then one agent."
            if arguments.final
            else " Nothing in the databases stands in the way."
        )
    takeover_output.print_report(report, arguments.format, done)
    return 1 if report.obstacles else 0


def _record_placement(arguments: argparse.Namespace, cells: Cells) -> None:
    from kilonova.takeover import records

    with cells.api.write() as connection:
        records.write_fact(connection, records.PLACEMENT, bool(arguments.placement))


def _check_options(arguments: argparse.Namespace) -> None:
    if arguments.dry_run and (arguments.final or arguments.rewrite):
        raise BadConfiguration("--dry-run writes nothing, so it excludes --final and --rewrite.")
    if arguments.leave_out_damaged and not arguments.final:
        raise BadConfiguration("--leave-out-damaged needs --final.")
    if not (arguments.into or arguments.dry_run):
        raise BadConfiguration("Name Kilonova's configuration file with --into, or only check with --dry-run.")


@dataclass(frozen=True)
class Copier:
    """Runs passes between the two deployments of a command line. ours: Kilonova's configuration."""

    arguments: argparse.Namespace
    nova: Any
    ours: Any
    placement: Sequence[Path] | None = None
    rewrite: bool = False

    @property
    def urls(self) -> NovaUrls:
        from kilonova.takeover.source import NovaUrls

        cells = nova_options.get_cell_urls(self.arguments)
        return NovaUrls.from_conf(self.nova, cells, use_mappings=self.arguments.use_cell_mappings or not cells)

    def check(self) -> Report:
        """Report what a pass would do."""
        from kilonova.compute import settings
        from kilonova.takeover import importer, source

        with source.open_source(self.urls) as opened:
            aliases = settings.from_conf(self.ours).pci_aliases
            report = importer.run_pass(opened, None, importer.PassOptions(aliases=aliases, progress=ProgressPrinter()))
        return self._complete(report, dry_run=True)

    def copy(self, cells: Cells) -> Report:
        """Run a pass. Raises TakeoverRefused, and the errors of the databases and of Neutron."""
        from kilonova.cells.cell_urls import ConfiguredUrls
        from kilonova.compute import settings
        from kilonova.sql.connectivity import translate_errors
        from kilonova.takeover import importer, source, target

        ours, theirs = (ConfiguredUrls(conf.database.connection, conf.transport_url) for conf in (self.ours, self.nova))
        neutron, aliases = deployments.connect_neutron(self.ours), settings.from_conf(self.ours).pci_aliases
        options = importer.PassOptions(neutron, aliases, self.rewrite, progress=ProgressPrinter())
        with source.open_source(self.urls) as opened, translate_errors(cells.api):
            report = importer.run_pass(opened, target.prepare(opened, cells, ours, theirs), options)
        return self._complete(report, dry_run=False)

    def switch(self, cells: Cells) -> Report:
        """Run the last pass, and switch unless something stands in the way."""
        from kilonova.takeover import last_pass, source
        from kilonova.takeover.activity import ActivityWatch
        from kilonova.wiring.service_users import ServiceUsers

        with source.open_source(urls := self.urls) as opened:
            watched = [urls.api, *(cell.url for cell in opened.cells)]
        watch = ActivityWatch("Nova", watched, self.nova.report_interval)

        def copy() -> Report:
            transport = ServiceUsers(self.ours).create_transport("keystone")
            unmet = list(last_pass.find_unmet_conditions(cells.api, transport, replaces_placement=bool(self.placement)))
            report = self.copy(cells)
            report.obstacles += unmet
            return report

        return last_pass.switch(cells.api, watch, copy, leave_out_damaged=self.arguments.leave_out_damaged)

    def _complete(self, report: Report, *, dry_run: bool) -> Report:
        from kilonova.operate.settings_check import review_files

        review = review_files(self.arguments.into or self.arguments.config_file, _CONTROL_PLANE)
        report.warnings += review.warnings
        report.obstacles += [*describe_errors(review.errors), *self._compare_options()]
        if self.placement:
            self._copy_placement(self.placement, report, dry_run=dry_run)
        return report

    def _compare_options(self) -> Iterator[Obstacle]:
        from kilonova.takeover.problems import Obstacle

        for key in _MUST_AGREE:
            group, _, name = key.partition(".")
            theirs, ours = (conf[name] if group == "DEFAULT" else conf[group][name] for conf in (self.nova, self.ours))
            if theirs != ours:
                yield Obstacle(
                    f"option [{group}] {name}", "Its values differ, which guests would notice.", "Use Nova's."
                )

    def _copy_placement(self, files: Sequence[Path], report: Report, *, dry_run: bool) -> None:
        from kilonova.conf import database_urls
        from kilonova.operate.placement import importer
        from kilonova.placement.store.claims import IncompleteConsumer
        from kilonova.takeover.problems import Obstacle

        theirs, _ = deployments.get_placement_urls(files)
        conf = deployments.load(files[1:], "placement")
        owner = IncompleteConsumer(
            conf.placement.incomplete_consumer_project_id, conf.placement.incomplete_consumer_user_id
        )
        database = database_urls.open_database(conf, "placement_database")
        try:
            result = importer.run(
                database, theirs, importer.ImportOptions(dry_run=dry_run, incomplete=owner), ProgressPrinter()
            )
        finally:
            database.dispose()
        report.copied.update(
            {
                f"{row.what} in Placement": row.source
                for row in result.compared
                if row.what in ("providers", "consumers")
            }
        )
        report.warnings += [f"Placement: {note}." for note in result.notes]
        if not result.equal:
            report.obstacles.append(
                Obstacle("Placement", "Its copy would differ.", "Run `kilonova placement import` for details.")
            )


def describe_errors(errors: list[str]) -> list[Obstacle]:
    """Return an obstacle for each option with which a process would not start. Its text has the remedy."""
    from kilonova.takeover.problems import Obstacle

    return [Obstacle("option", text, "") for text in errors]
