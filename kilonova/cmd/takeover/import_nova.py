"""`kilonova import nova`: checks Nova's databases, copies them, or makes the last pass and switches."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Final

from kilonova.cmd.support import nova_options, takeover_output
from kilonova.cmd.support.service_process import BadConfiguration
from kilonova.cmd.takeover import deployments
from kilonova.core.humanize import format_count

if TYPE_CHECKING:
    from kilonova.takeover.problems import Report

_ONLY_LEFTOVERS: Final = 3
"""The exit code if nothing stands in the way but damaged rows that no server needs."""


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
    add("--leave-out-damaged", action="store_true", help="go on without damaged rows that no server needs")
    text = "switch although this host has not passed its check, or has another hypervisor; repeatable"
    add("--set-aside", action="append", default=[], metavar="HOST", help=text)


def run(arguments: argparse.Namespace) -> int:
    """Run one pass, and print its report."""
    from kilonova.cmd.takeover.copier import Copier
    from kilonova.takeover import next_step, records

    _check_options(arguments)
    nova = deployments.load(arguments.config_file)
    ours = deployments.load(arguments.into) if arguments.into else nova
    words = {"files": list_files(arguments), "choices": _list_choices(arguments)}
    copier = Copier(arguments, nova, ours, arguments.placement, arguments.rewrite, arguments.set_aside, words)
    if arguments.dry_run:
        report, step = copier.check(), None
    else:
        with copier.open_kilonova() as cells:
            deployments.require_placement_choice(arguments, cells)
            if arguments.final:
                report = copier.switch(cells, leave_out_damaged=arguments.leave_out_damaged)
            else:
                report = copier.copy(cells)
            with cells.api.write() as connection:
                records.write_fact(connection, records.PLACEMENT, bool(arguments.placement))
            step = None if arguments.final else next_step.describe(cells, [str(path) for path in arguments.into])
    report = report.without_leftovers() if arguments.leave_out_damaged else report
    takeover_output.print_report(report, arguments.format, _conclude(arguments, report), step=step)
    if any(not row.dispensable for row in report.obstacles) or (report.obstacles and arguments.final):
        return 1
    return _ONLY_LEFTOVERS if report.obstacles else 0


def _conclude(arguments: argparse.Namespace, report: Report) -> str:
    from kilonova.takeover.next_step import list_names

    written = format_count(report.written, "server")
    done = "Nothing was written." if arguments.dry_run else f"The copy is up to date ({written} written)."
    if report.obstacles:
        done += f" Obstacles to the switch: {len(report.obstacles)}."
    elif arguments.final:
        placement = "its Placement, " if arguments.placement else ""
        done += f" Kilonova now runs the cloud: start {placement}the conductors and schedulers, and then one agent."
    else:
        done += " Nothing in the databases stands in the way."
    if arguments.set_aside:
        done += f" Hosts that are set aside: {list_names(arguments.set_aside)}."
    if report.unchecked_hosts and not arguments.final:
        done += f" The last pass also needs `kilonova import host` on {list_names(report.unchecked_hosts)}."
    return done


def list_files(arguments: argparse.Namespace) -> list[str]:
    """Return the options that name both deployments. The URL of a cell is left out, because it has a password."""
    pairs = [
        *(("--config-file", path.absolute()) for path in arguments.config_file),
        *(("--into", path.absolute()) for path in arguments.into),
        *(("--cell-database", f"{cell}=URL") for cell, _ in arguments.cell_database),
    ]
    return [str(word) for pair in pairs for word in pair] + ["--use-cell-mappings"] * arguments.use_cell_mappings


def _list_choices(arguments: argparse.Namespace) -> list[str]:
    placement = ["--placement", *(str(path.absolute()) for path in arguments.placement)] if arguments.placement else []
    return [*placement, *(word for host in arguments.set_aside for word in ("--set-aside", host))]


def _check_options(arguments: argparse.Namespace) -> None:
    if arguments.dry_run and (arguments.final or arguments.rewrite):
        raise BadConfiguration("--dry-run writes nothing, so it excludes --final and --rewrite.")
    if not (arguments.into or arguments.dry_run):
        raise BadConfiguration("Name Kilonova's configuration file with --into, or only check with --dry-run.")
