"""`kilonova import host` and `kilonova export host`, which run on a host with libvirt."""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from contextlib import closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support import takeover_output
from kilonova.cmd.support.service_process import BadConfiguration
from kilonova.cmd.takeover import deployments
from kilonova.conf.errors import ConfigError
from kilonova.core.errors import KilonovaError

if TYPE_CHECKING:
    from kilonova.takeover.problems import Obstacle
    from kilonova.virt.libvirt.nova.host_report import HostReport
    from kilonova.virt.libvirt.nova.inspection import HostObstacle

_RELEASED: Final = (
    "nova-compute can start. If anything has changed since the switch, start it only with the databases that"
    " `kilonova export nova` has filled."
)


def configure_check(parser: argparse.ArgumentParser) -> None:
    """Add the options of `kilonova import host`."""
    deployments.add_files(parser, "--config-file", "nova-compute, or of the agent that replaces it")
    deployments.add_report_options(parser, "only inspect; required, because the agent adopts the host at its start")


def configure_release(parser: argparse.ArgumentParser) -> None:
    """Add the options of `kilonova export host`."""
    deployments.add_files(parser, "--config-file", "this host's agent, which must be stopped")
    deployments.add_report_options(parser, "only list what stands in the way; the agent may run")


def check(arguments: argparse.Namespace) -> int:
    """Inspect the host, print what keeps an agent from adopting it, and send the result to the controllers."""
    from kilonova.core import clock
    from kilonova.operate.settings_check import review_files
    from kilonova.takeover import obstacle_kinds
    from kilonova.takeover.problems import Report
    from kilonova.virt.libvirt.nova import host_report
    from kilonova.wiring import libvirt_host

    if not arguments.dry_run:
        raise BadConfiguration("This command only inspects: add --dry-run. The agent adopts its host when it starts.")
    review = review_files(arguments.config_file, ("agent",))
    report = Report(warnings=review.warnings)
    if review.errors:
        report.obstacles += [obstacle_kinds.OPTION.of("option", text) for text in review.errors]
        conclusion = f"Obstacles: {len(report.obstacles)}."
        with suppress(ConfigError):  # an earlier check may have passed
            conf, failed = deployments.load(arguments.config_file), (("option", text, "") for text in review.errors)
            _send(conf, host_report.HostReport(conf.host, clock.utcnow(), tuple(failed)), report.warnings)
    else:
        conf = deployments.load(arguments.config_file)
        host = libvirt_host.connect(conf, Path(conf.state_path))
        with closing(host.connection):
            result = host_report.create(host)
        report.copied["guests"] = len(result.guests)
        report.obstacles += [obstacle_kinds.GUEST.of(*row) for row in result.obstacles]
        accepted = f"An agent can adopt this machine as the host {host.name}, with the compute node {host.node_uuid}."
        conclusion = f"Obstacles: {len(report.obstacles)}." if report.obstacles else accepted
        if _send(conf, result, report.warnings):
            conclusion += " `kilonova import nova` compares its guests with Nova's databases."
    takeover_output.print_report(report, arguments.format, f"Nothing was changed. {conclusion}")
    return 1 if report.obstacles else 0


def _send(conf: Any, result: HostReport, warnings: list[str]) -> bool:
    import msgspec

    try:
        from kilonova.bus import host_reports

        if not conf.transport_url:
            raise ConfigError("The files have no [DEFAULT] transport_url.")
        host_reports.send(conf, result.host, msgspec.json.encode(result))
    except (ImportError, KilonovaError) as error:
        reason = error.text if isinstance(error, KilonovaError) else "Install Kilonova with the extra rabbitmq."
        warnings.append(f"The last pass needs this result, and it could not be sent. {reason}")
        return False
    return True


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
        conclusion = "Nothing was changed. Nova can take this host." if arguments.dry_run else _RELEASED
    takeover_output.print_report(report, arguments.format, conclusion)
    return 1 if report.obstacles else 0


def _convert(found: Iterable[HostObstacle]) -> list[Obstacle]:
    from kilonova.takeover.problems import Obstacle

    return [Obstacle(*row) for row in found]
