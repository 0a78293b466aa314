"""`kilonova handover`: switches from Nova one host at a time.

The exit code is 1 if something stands in the way, or after an error.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any

from kilonova.cmd.support import table_output, takeover_output
from kilonova.cmd.support.config_options import print_notice
from kilonova.cmd.support.service_process import BadConfiguration
from kilonova.cmd.support.subcommands import Subcommands
from kilonova.cmd.takeover import deployments
from kilonova.core.escaping import to_printable

if TYPE_CHECKING:
    from kilonova.cells.cell_databases import Cells
    from kilonova.takeover.gradual.handover.command import Command
    from kilonova.takeover.gradual.sides import Sides


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the actions and their options."""
    actions = Subcommands(parser)
    start = actions.add("start", _start, "share the cloud with Nova, which keeps all hosts for now")
    deployments.add_files(start, "--config-file", "a controller of Kilonova")
    table_output.add_format_option(start)
    for side, text in (
        ("kilonova", "hand hosts of Nova over, with their servers"),
        ("nova", "hand hosts back to Nova"),
    ):
        child = actions.add(f"to-{side}", partial(_hand_over, side), text)
        add = child.add_argument
        add("hosts", nargs="*", metavar="HOST", help="name of a compute service's host")
        add("--aggregate", action="append", default=[], metavar="NAME", help="all hosts of this aggregate; repeatable")
        add("--hostless", action="store_true", help="the servers without a host, such as offloaded ones")
        deployments.add_files(child, "--config-file", "a controller of Kilonova")
        deployments.add_report_options(child, "only list what stands in the way")
        text = "how long to wait for tasks, for a step on a host, and for a heartbeat (default 300)"
        add("--timeout", type=_parse_seconds, default=300.0, metavar="SECONDS", help=text)
        child.set_defaults(records_only=False, overwrite=False)
    add("--records-only", action="store_true", help="only update Nova's rows of the servers that it has handed over")
    add("--overwrite", action="store_true", help="also replace rows that Nova has changed since the handover")


def _parse_seconds(text: str) -> float:
    if not (text.isdecimal() and 0 < int(text) <= 86_400):
        raise argparse.ArgumentTypeError("expected a whole number from 1 to 86400")
    return float(text)


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen action and return its exit code."""
    return int(arguments.handler(arguments))


@contextmanager
def open_sides(conf: Any, cells: Cells) -> Iterator[Sides]:
    """Yield both deployments. Raises ConfigError and TakeoverRefused."""
    from kilonova.takeover.gradual.sides import Sides

    with closing((sides := Sides(conf, cells)).databases):
        yield sides


def create_command(sides: Sides, **options: Any) -> Command:
    """Return a command that prints its progress. Raises TakeoverRefused unless the cloud is shared."""
    from kilonova.takeover.brokers import Brokers
    from kilonova.takeover.gradual.handover.command import Command
    from kilonova.takeover.gradual.sides import require_shared

    with sides.cells.api.read() as connection:
        require_shared(connection)
    brokers = Brokers(sides.nova_conf, sides.conf, None, use_mappings=True)
    connect = partial(deployments.connect_neighbours, sides.conf)
    options["connect_images"] = partial(deployments.connect_images, sides.conf)
    return Command(sides, brokers, connect, lambda line: print_notice(to_printable(line)), **options)


def check_health(conf: Any) -> str:
    """Make the check of `kilonova doctor`, and return nothing unless the cloud is shared. Raises CheckWarning."""
    from kilonova.db.queries import takeover
    from kilonova.operate.doctor.report import CheckWarning
    from kilonova.takeover.gradual import state, status

    with deployments.open_kilonova(conf) as cells:
        if takeover.get_phase(cells.api) != takeover.SHARED:
            return ""
        with open_sides(conf, cells) as sides:
            problems = ["A handover has not ended."] * bool(state.list_handovers(cells.api)) + status.list_problems(
                sides
            )
    if problems:
        raise CheckWarning("\n".join(problems))
    return "Both sides run, without a conflict"


def _start(arguments: argparse.Namespace) -> int:
    from kilonova.cmd.takeover.copier import Copier
    from kilonova.takeover.gradual.handover import start

    conf = deployments.load(arguments.config_file)
    with deployments.open_copy(conf) as cells, open_sides(conf, cells) as sides:
        files = {"config_file": list(sides.settings.nova_files), "into": arguments.config_file}
        copier = Copier(argparse.Namespace(**files, cell_database=[], use_cell_mappings=True), sides.nova_conf, conf)
        report = start.share(cells, partial(copier.copy, cells))
    conclusion = "The cloud is shared. Put Kilonova's API and metadata service in front of Nova's."
    takeover_output.print_report(
        report, arguments.format, f"Obstacles: {len(report.obstacles)}." if report.obstacles else conclusion
    )
    return 1 if report.obstacles else 0


def _hand_over(side: str, arguments: argparse.Namespace) -> int:
    from kilonova.takeover.gradual import state, status
    from kilonova.takeover.gradual.handover import hosts

    if not (arguments.hosts or arguments.aggregate or arguments.hostless):
        raise BadConfiguration("Name a host, or add --aggregate or --hostless.")
    conf = deployments.load(arguments.config_file)
    with deployments.open_copy(conf) as cells, open_sides(conf, cells) as sides:
        command = create_command(
            sides, timeout=arguments.timeout, dry_run=arguments.dry_run, overwrite=arguments.overwrite
        )
        chosen = hosts.select(sides, arguments.hosts, arguments.aggregate) + [state.HOSTLESS] * arguments.hostless

        def find_step() -> tuple[str, str] | None:
            return status.find_next_step(sides, list_options(arguments)) if state.list_handovers(cells.api) else None

        try:
            done = hosts.run(command, chosen, side, records_only=arguments.records_only)
        except KeyboardInterrupt:
            print_notice(to_printable(" ".join(("It was interrupted.", *(find_step() or ())))))
            raise
        step = find_step()
    report, title = command.report, "Converted" if side == "nova" else "Repaired"
    conclusion = _conclude(arguments, side, done) + (
        f" Obstacles: {len(report.obstacles)}." if report.obstacles else ""
    )
    takeover_output.print_report(report, arguments.format, conclusion, title, step)
    return 1 if report.obstacles else 0


def list_options(arguments: argparse.Namespace) -> list[str]:
    """Return the words that name the configuration files."""
    return [word for path in arguments.config_file for word in ("--config-file", str(path))]


def _conclude(arguments: argparse.Namespace, side: str, done: list[str]) -> str:
    from kilonova.takeover.gradual.side_names import NAMES
    from kilonova.takeover.next_step import list_names

    names = list_names([host or "the servers without a host" for host in done])
    if arguments.dry_run:
        return "Nothing was changed." + (f" Nothing stands in the way for {names}." if done else "")
    if not done:
        return "No handover was completed."
    return f"Nova's rows are up to date for {names}." if arguments.records_only else f"{NAMES[side]} runs {names}."
