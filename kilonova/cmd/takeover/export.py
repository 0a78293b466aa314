"""`kilonova export`: gives a cloud back to Nova, with new databases and with its hosts.

The exit code is 1 if something stands in the way, or after an error.
"""

from __future__ import annotations

import argparse
from functools import partial
from typing import Final

from kilonova.cmd.support import nova_options, takeover_output
from kilonova.cmd.support.progress import ProgressPrinter
from kilonova.cmd.support.service_process import BadConfiguration
from kilonova.cmd.support.subcommands import Subcommands
from kilonova.cmd.takeover import deployments, hosts

_SWITCHES: Final = {
    "freeze": (
        "let the API refuse users' changes, so that no new task blocks the export",
        "The API accepts changes only from administrators and services, until `kilonova export unfreeze`. Users can"
        " still read, unrescue servers, and confirm or revert resizes.",
    ),
    "unfreeze": ("let the API accept users' changes again", "The API accepts the changes of all users."),
    "give-up": (
        "give up the way back, so that the API accepts what Nova cannot store",
        "The way back is given up: the API accepts what Nova cannot store, and an export may lose it.",
    ),
}
"""The help and the conclusion of the actions that change what the API refuses."""


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the actions and their options."""
    actions = Subcommands(parser)
    nova = actions.add("nova", _export, "fill new databases of Nova with the present state")
    deployments.add_files(nova, "--config-file", "a controller of Kilonova")
    deployments.add_files(nova, "--into", "Nova, which names the new databases")
    nova_options.add_cell_options(nova)
    deployments.add_report_options(nova, "convert and check everything, and leave the new databases empty")
    deployments.add_placement_option(nova, "export")
    nova.add_argument(
        "--force",
        action="store_true",
        help="as a rehearsal: write in spite of obstacles, and let Kilonova go on running the cloud",
    )
    cancel = actions.add(
        "cancel", _cancel, "let Kilonova's services start again after an export that Nova has not used"
    )
    deployments.add_files(cancel, "--config-file", "a controller of Kilonova")
    for name, (text, _) in _SWITCHES.items():
        child = actions.add(name, partial(_set_way_back, name), text)
        deployments.add_files(child, "--config-file", "a controller of Kilonova")
    hosts.configure_release(actions.add("host", hosts.release, "prepare this host and its guests for nova-compute"))


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen action and return its exit code."""
    return int(arguments.handler(arguments))


def _cancel(arguments: argparse.Namespace) -> int:
    from kilonova.takeover.exporting import exporter

    with deployments.open_kilonova(deployments.load(arguments.config_file)) as cells:
        exporter.cancel(cells.api)
    print(
        "Kilonova's services can start, on the data from before the export: make sure that Nova has not run since."
        " Reconcilers only report until `kilonova import finish`."
    )
    return 0


def _set_way_back(action: str, arguments: argparse.Namespace) -> int:
    from kilonova.takeover import way_back

    with deployments.open_kilonova(deployments.load(arguments.config_file)) as cells:
        if action == "give-up":
            way_back.give_up(cells.api)
        else:
            way_back.set_frozen(cells.api, frozen=action == "freeze")
    print(_SWITCHES[action][1])
    return 0


def _export(arguments: argparse.Namespace) -> int:
    from kilonova.takeover.exporting import exporter
    from kilonova.takeover.source import NovaUrls

    if arguments.dry_run and arguments.force:
        raise BadConfiguration("--dry-run writes nothing, so it excludes --force.")
    ours, nova = deployments.load(arguments.config_file), deployments.load(arguments.into)
    urls = nova_options.get_cell_urls(arguments)
    options = exporter.ExportOptions(
        nova=NovaUrls.from_conf(nova, urls, use_mappings=arguments.use_cell_mappings or not urls),
        neutron=deployments.connect_neutron(ours),
        placement=arguments.placement and deployments.get_placement_urls(arguments.placement),
        bridge=nova.neutron.ovs_bridge,
        report_interval=ours.report_interval,
        dry_run=arguments.dry_run,
        force=arguments.force,
        progress=ProgressPrinter(),
        connect_images=partial(deployments.connect_images, ours),
    )
    with deployments.open_kilonova(ours) as cells:
        deployments.require_placement_choice(arguments, cells)
        report, written = exporter.export(cells, options)
    conclusion = "Nova's new databases are filled." if written else "Nothing was written."
    obstacles = f" Obstacles: {len(report.obstacles)}." if report.obstacles else " Nothing stands in the way."
    takeover_output.print_report(report, arguments.format, conclusion + obstacles, "Converted")
    return 1 if report.obstacles and not arguments.force else 0
