"""`kilonova import host` and `kilonova export host`, which run on a host with libvirt."""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

from kilonova.cmd.support import takeover_output
from kilonova.cmd.support.service_process import BadConfiguration
from kilonova.cmd.takeover import deployments, import_nova

if TYPE_CHECKING:
    from kilonova.takeover.problems import Obstacle
    from kilonova.virt.libvirt.nova.inspection import HostObstacle


def configure_check(parser: argparse.ArgumentParser) -> None:
    """Add the options of `kilonova import host`."""
    deployments.add_files(parser, "--config-file", "nova-compute, or of the agent that replaces it")
    deployments.add_report_options(parser, "only inspect; required, because the agent adopts the host at its start")


def configure_release(parser: argparse.ArgumentParser) -> None:
    """Add the options of `kilonova export host`."""
    deployments.add_files(parser, "--config-file", "this host's agent, which must be stopped")
    deployments.add_report_options(parser, "only list what stands in the way; the agent may run")


def check(arguments: argparse.Namespace) -> int:
    """Inspect the host, and print what keeps an agent from adopting it."""
    from kilonova.operate.settings_check import review_files
    from kilonova.takeover.problems import Report
    from kilonova.virt.libvirt.nova import inspection
    from kilonova.wiring import libvirt_host

    if not arguments.dry_run:
        raise BadConfiguration("This command only inspects: add --dry-run. The agent adopts its host when it starts.")
    review = review_files(arguments.config_file, ("agent",))
    report = Report(warnings=review.warnings, obstacles=import_nova.describe_errors(review.errors))
    if not review.errors:
        conf = deployments.load(arguments.config_file)
        host = libvirt_host.connect(conf, Path(conf.state_path))
        with closing(host.connection):
            report.copied["guests"], found = inspection.inspect_host(host)
        report.obstacles += _convert(found)
        accepted = f"An agent can adopt this machine as the host {host.name}, with the compute node {host.node_uuid}."
    conclusion = f"Obstacles: {len(report.obstacles)}." if report.obstacles else accepted
    takeover_output.print_report(report, arguments.format, f"Nothing was changed. {conclusion}")
    return 1 if report.obstacles else 0


def release(arguments: argparse.Namespace) -> int:
    """Give the host back to nova-compute, unless something stands in the way."""
    from kilonova.takeover.problems import Report
    from kilonova.wiring import libvirt_host

    report = Report()
    report.copied["guests"], found = libvirt_host.release(
        deployments.load(arguments.config_file), dry_run=arguments.dry_run
    )
    report.obstacles += _convert(found)
    if report.obstacles:
        conclusion = f"Nothing was changed. Obstacles: {len(report.obstacles)}."
    else:
        conclusion = "Nothing was changed. Nova can take this host." if arguments.dry_run else "nova-compute can start."
    takeover_output.print_report(report, arguments.format, conclusion)
    return 1 if report.obstacles else 0


def _convert(found: Iterable[HostObstacle]) -> list[Obstacle]:
    from kilonova.takeover.problems import Obstacle

    return [Obstacle(*row) for row in found]
