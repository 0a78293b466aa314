"""`kilonova config check`: says for each option in configuration files whether Kilonova applies it.

The exit code is that of `kilonova doctor`: 0, 1 for warnings, or 2 if a process would not start.
"""

from __future__ import annotations

import argparse
import json
import logging
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kilonova.cmd.support import table_output
from kilonova.cmd.support.subcommands import Subcommands
from kilonova.conf.errors import ConfigError
from kilonova.conf.unsupported_options import PROCESSES
from kilonova.core.errors import KilonovaError
from kilonova.core.escaping import to_printable

if TYPE_CHECKING:
    from kilonova.conf.review import Finding, Review


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the action `check` and its options."""
    text = "show which options are applied, harmless or unsupported; exit with 1 for warnings, 2 for errors"
    check = Subcommands(parser).add("check", _check, text)
    text = "configuration file; several are read in order, as by one process"
    check.add_argument("files", type=Path, nargs="+", metavar="FILE", help=text)
    text = f"service that reads the files: {', '.join(PROCESSES)}; repeatable (default: all)"
    check.add_argument("--service", action="append", choices=PROCESSES, metavar="NAME", help=text)
    check.add_argument("-q", "--quiet", action="store_true", help="list only warnings and errors")
    table_output.add_format_option(check)


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen action and return its exit code."""
    return int(arguments.handler(arguments))


def _check(arguments: argparse.Namespace) -> int:
    from kilonova.conf.config_files import format_key

    logging.getLogger().addHandler(logging.NullHandler())  # warnings are printed as findings
    review = _review(arguments.files, arguments.service or PROCESSES)
    quiet = ("applied", "harmless", "ignored")
    findings = [finding for finding in review.findings if not (arguments.quiet and finding.result in quiet)]
    if arguments.format == "json":
        print(json.dumps([_to_document(finding) for finding in findings], indent=2))
    else:
        for finding in sorted(findings, key=lambda finding: finding.result not in quiet):
            text = finding.message
            if finding.result in quiet:
                text = f"{finding.location}: {format_key(finding.key)}{finding.text and f' ({finding.text})'}"
            concerned = f" Concerns: {', '.join(finding.processes)}." if finding.processes else ""
            print(to_printable(f"{finding.result:<12} {text}{concerned}"))
        counts = Counter(finding.result for finding in review.findings)
        print(", ".join(f"{result}: {count}" for result, count in sorted(counts.items())) or "The files set no option.")
    return 2 if review.errors else 1 if review.warnings else 0


def _review(files: list[Path], services: Collection[str]) -> Review:
    from kilonova.conf.load import load
    from kilonova.conf.review import Finding, Review, review

    try:
        conf = load(files, warn=False)
        placement = load(files, application="placement", warn=False)
    except ConfigError as error:
        return Review((Finding("", "", "invalid", str(error)),))
    # Some distributions set the driver in a file of their own, so a file with a [libvirt] group is checked for it.
    found = review(conf, services)
    if not conf.compute_driver and any(finding.key.startswith("libvirt.") for finding in found.findings):
        found = review(conf, services, driver="libvirt.LibvirtDriver")
    return Review((*found.findings, *dict.fromkeys(_check_settings(conf, placement, services))))


def _check_settings(conf: Any, placement: Any, services: Collection[str]) -> Iterator[Finding]:
    """Read the settings, policy files and vendor data as the services do at their start. Nothing is connected."""
    from kilonova.agent.settings import AgentSettings
    from kilonova.compute import settings as compute
    from kilonova.conf.config_files import add_location
    from kilonova.conf.review import Finding
    from kilonova.core import log, log_config
    from kilonova.http.policy import Policy, load_compute_rules
    from kilonova.metadata import settings as metadata
    from kilonova.placement import app, policy
    from kilonova.scheduler import registry
    from kilonova.scheduler import settings as scheduler

    readers: tuple[tuple[Collection[str], Callable[[], object]], ...] = (
        (PROCESSES, lambda: log_config.check_levels(conf.default_log_levels)),
        (("api", "conductor"), lambda: compute.from_conf(conf)),
        (("agent",), lambda: AgentSettings.from_conf(conf)),
        (("api",), lambda: Policy(load_compute_rules(), conf)),
        (("placement",), lambda: policy.make_policy(app.OPS, placement)),
        (("metadata", "conductor"), lambda: metadata.from_conf(conf)),
        (("scheduler",), lambda: registry.load_enabled_filters(scheduler.from_conf(conf))),
        (("scheduler",), lambda: registry.load_enabled_weighers(scheduler.from_conf(conf))),
    )
    for read in (read for users, read in readers if set(users) & set(services)):
        records: list[logging.LogRecord] = []
        try:
            with log.copy_records(records):
                read()
        except (ConfigError, KilonovaError) as error:
            yield Finding("", "", "invalid", add_location(str(error), conf.config_file))
        for record in records:
            if record.name.startswith("kilonova.") and record.levelno >= logging.WARNING:
                yield Finding("", "", "suspicious", add_location(record.getMessage(), conf.config_file))


def _to_document(finding: Finding) -> dict[str, object]:
    fields = {"location": finding.location, "option": finding.key, "result": finding.result}
    return {**fields, "details": finding.text, "concerns": finding.processes}
