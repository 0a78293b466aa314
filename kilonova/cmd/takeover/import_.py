"""`kilonova import`: the steps of taking a cloud over from Nova.

The exit code is 1 if something stands in the way of the switch, or after an error. It is 3 if only damaged rows that
no server needs do, before the last pass.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterable, Iterator
from contextlib import nullcontext
from typing import TYPE_CHECKING, Final

from kilonova.cmd.support import takeover_output
from kilonova.cmd.support.subcommands import Subcommands
from kilonova.cmd.takeover import compare, deployments, handover, hosts, import_nova
from kilonova.core.escaping import to_printable

if TYPE_CHECKING:
    from kilonova.cells.cell_databases import Cells

_PHASES: Final = {
    None: "Nothing has been imported.",
    "copying": "Nova runs the cloud, and Kilonova's databases are a read-only copy.",
    "switched": "Kilonova runs the cloud. Reconcilers only report until `kilonova import finish`.",
    "shared": "Nova and Kilonova share the cloud.",
    "finished": "Kilonova runs the cloud, and the takeover is finished.",
    "exported": "The cloud was given back to Nova, and Kilonova's services do not start.",
}


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the actions and their options."""
    actions = Subcommands(parser)
    import_nova.configure(actions.add("nova", import_nova.run, "check or copy Nova's databases; with --final, switch"))
    hosts.configure_check(actions.add("host", hosts.check, "check whether an agent can adopt this host's guests"))
    compare.configure(actions.add("compare", compare.run, "compare the responses of Nova's APIs with the copy's"))
    status = actions.add("status", _show_status, "show the phase, the owners of hosts, the way back and the next step")
    finish = actions.add("finish", _finish, "end the takeover: reconcilers repair, and nova-compute stays locked out")
    for child in (status, finish):
        deployments.add_files(child, "--config-file", "Kilonova")
    finish.add_argument("--without-hosts", action="store_true", help="finish although some hosts are not adopted")


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen action and return its exit code."""
    return int(arguments.handler(arguments))


def _show_status(arguments: argparse.Namespace) -> int:
    from kilonova.db.queries import takeover
    from kilonova.takeover import next_step
    from kilonova.takeover.gradual import status
    from kilonova.takeover.importing import cell_creation

    conf, files = deployments.load(arguments.config_file), [str(path) for path in arguments.config_file]
    has_tables = cell_creation.has_tables(deployments.get_api_url(conf))
    with deployments.open_kilonova(conf) if has_tables else nullcontext() as cells:
        is_shared = cells and takeover.get_phase(cells.api) == takeover.SHARED
        with handover.open_sides(conf, cells) if cells and is_shared else nullcontext() as sides:
            for line in _describe(cells, status.describe(sides) if sides else ()) if cells else [_PHASES[None]]:
                print(to_printable(line))
            options = handover.list_options(arguments)
            takeover_output.print_step(
                *status.find_next_step(sides, options) if sides else next_step.describe(cells, files)
            )
    return 0


def _describe(cells: Cells, owners: Iterable[str]) -> Iterator[str]:
    from kilonova.db.queries import takeover
    from kilonova.takeover import records, way_back
    from kilonova.takeover.importing import last_pass

    yield _PHASES[phase := takeover.get_phase(cells.api)]
    if phase == takeover.COPYING:
        comparison = records.read_fact(cells.api, records.COMPARISON)
        yield f"Unexplained differences: {comparison['unexplained']}" if comparison else "It has not been compared."
    elif phase in (takeover.SWITCHED, takeover.FINISHED):
        awaited = last_pass.list_awaited_hosts(cells)
        for host, adopted in sorted(last_pass.list_hosts(cells).items()):
            yield f"{host}: {'adopted' if adopted else 'not adopted' if host in awaited else 'not adopted, set aside'}"
    yield from owners
    for cell in cells if phase in (takeover.SWITCHED, takeover.SHARED, takeover.FINISHED) else ():
        for host, guest, reason in takeover.list_set_aside(cell.database):
            yield f"Guest {guest} on {host} is set aside: {reason}"
    if phase is not None:
        yield way_back.describe(cells)


def _finish(arguments: argparse.Namespace) -> int:
    from kilonova.db.queries import takeover
    from kilonova.takeover.gradual.handover import finish
    from kilonova.takeover.importing import last_pass

    with deployments.open_copy(conf := deployments.load(arguments.config_file)) as cells:
        if takeover.get_phase(cells.api) != takeover.SHARED:
            finish.complete(cells)
            last_pass.finish(cells, without_hosts=arguments.without_hosts)
            print(_PHASES["finished"])
            return 0
        with handover.open_sides(conf, cells) as sides:
            finish.finish(command := handover.create_command(sides), without_hosts=arguments.without_hosts)
    count, done = len(command.report.obstacles), f"{_PHASES['finished']} Stop Nova's services."
    takeover_output.print_report(
        command.report, "table", f"The cloud is still shared. Obstacles: {count}." if count else done
    )
    return 1 if count else 0
