"""`kilonova doctor`: checks a deployment by its configuration, and names the setting that fixes each fault.

Exit codes are those of monitoring plug-ins: 0 for success, 1 for warnings, 2 for failures.
"""

from __future__ import annotations

import argparse
import logging
import os
import signal
import sys
from collections import Counter
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kilonova.cmd.support import config_options, state_dir, table_output
from kilonova.core.escaping import to_printable

if TYPE_CHECKING:
    from kilonova.operate.doctor.report import Finding, Report

_BOOT_OPTIONS = ("image", "flavor", "network", "volume_type", "boot_timeout")
_NO_FILE = "Name a deployment's file with --config-file. For a cloud of `kilonova up`, give only --state-dir"
_WRONG_FILE = "Correct that option or line, or name another file with --config-file"


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova doctor` to its argument parser."""
    add = parser.add_argument
    file: dict[str, Any] = {"type": Path, "action": "append", "default": [], "metavar": "FILE"}
    seconds: dict[str, Any] = {"type": config_options.parse_seconds, "metavar": "SECONDS"}
    add(
        "--config-file",
        help=f"controller's or agent's configuration file; repeatable (default {config_options.DEFAULT_FILE})",
        **file,
    )
    add(
        "--placement-config-file",
        help="Placement's configuration file, to also check its database and user; repeatable",
        **file,
    )
    text = "check the cloud of `kilonova up` in this directory (default: the usual one, if there is no configuration)"
    add("--state-dir", type=Path, metavar="DIR", help=text)
    table_output.add_format_option(parser, "text")
    add("--timeout", default=20.0, help="timeout of each check in seconds (default 20)", **seconds)
    add("--boot", action="store_true", help="also create and remove a server with a port and a volume")
    add(
        "--hosts",
        type=_parse_hosts,
        action="extend",
        metavar="HOST[,HOST...]",
        help="on each of the hosts, boot a test server, attach a volume, and migrate it live and cold; implies --boot",
    )
    add("--image", metavar="NAME", help="image of the --boot test server (default: the smallest public image)")
    add("--flavor", metavar="NAME", help="flavor of the --boot test server (default: the smallest that the image fits)")
    add("--network", metavar="NAME", help="network of the --boot test server (default: a temporary network)")
    add("--volume-type", metavar="NAME", help="type of the --boot test volume (default: Cinder's default type)")
    add("--boot-timeout", help="seconds to wait for each resource or migration of --boot (default 600)", **seconds)
    parser.set_defaults(usage_error=parser.error)


def _parse_hosts(text: str) -> list[str]:
    hosts = [name.strip() for name in text.split(",")]
    if not all(hosts):
        raise argparse.ArgumentTypeError(f"{text!r} is not a list of host names with commas between them")
    return hosts


def run(arguments: argparse.Namespace) -> int:
    """Run the checks and print their findings."""
    try:
        code = _check_and_print(arguments)
        sys.stdout.flush()
    except OSError as error:  # the usual exit code 1 would mean mere warnings
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Python flushes it again at its exit
        if not isinstance(error, BrokenPipeError):
            config_options.print_notice(f"kilonova: The findings cannot be written: {error.strerror}.")
        return 2
    return code


def _check_and_print(arguments: argparse.Namespace) -> int:
    from kilonova.operate.doctor.report import Finding, Report, format_error
    from kilonova.operate.placement.status import Result

    arguments.boot = arguments.boot or bool(arguments.hosts)
    if not arguments.boot and (given := [name for name in _BOOT_OPTIONS if getattr(arguments, name) is not None]):
        arguments.usage_error(f"--{given[0].replace('_', '-')} needs --boot or --hosts")
    if empty := [name for name in _BOOT_OPTIONS if getattr(arguments, name) == ""]:
        arguments.usage_error(f"--{empty[0].replace('_', '-')} needs a name or an id")
    if arguments.state_dir and _needs_configuration(arguments):
        arguments.usage_error("--state-dir cannot be used with configuration files, --boot or --hosts")
    report = Report(arguments.timeout, _print_finding if arguments.format == "text" else lambda _: None)
    logging.disable()  # log lines would only repeat the findings
    previous_handlers = {  # so that a test server is removed
        number: signal.signal(number, signal.default_int_handler)
        for number in (signal.SIGTERM, signal.SIGHUP)
        if signal.getsignal(number) != signal.SIG_IGN  # as under nohup
    }
    try:
        _run_checks(report, arguments)
    except KeyboardInterrupt:
        report.add(Finding("doctor", Result.FAILURE, "It was interrupted.", "Run it again"))
    except Exception as error:  # monitoring must get a failure, and its JSON
        report.add(Finding("doctor", Result.FAILURE, f"It could not go on: {format_error(error)}", "Run it again"))
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)
        logging.disable(logging.NOTSET)
    checks = [asdict(finding) | {"result": finding.result.name.lower()} for finding in report.findings]
    document = {"result": report.result.name.lower(), "checks": checks}
    table_output.show_document(document, arguments.format, lambda _: _print_summary(report))
    return int(report.result)


def _print_summary(report: Report) -> None:
    from kilonova.operate.placement.status import Result

    counts = Counter(finding.result for finding in report.findings)
    print(f"Checks: {len(report.findings)}, warnings: {counts[Result.WARNING]}, failures: {counts[Result.FAILURE]}")
    if report.table:
        steps = next(iter(report.table.values()))
        table_output.show(("host", *steps), ((host, *row.values()) for host, row in report.table.items()))


def _needs_configuration(arguments: argparse.Namespace) -> bool:
    return bool(arguments.config_file or arguments.placement_config_file or arguments.boot)


def _run_checks(report: Report, arguments: argparse.Namespace) -> None:
    from kilonova.cmd.support import all_in_one_checks

    if not (arguments.state_dir or _needs_configuration(arguments) or os.path.lexists(config_options.DEFAULT_FILE)):
        with suppress(state_dir.StateDirUnusable):
            arguments.state_dir = path if state_dir.read_stored_state(path := state_dir.get_path(arguments)) else None
    if arguments.state_dir:
        for finding in all_in_one_checks.list_findings(state_dir.get_path(arguments)):
            report.add(finding)
    else:
        _check_deployment(report, arguments)


def _check_deployment(report: Report, arguments: argparse.Namespace) -> None:
    from kilonova.conf.load import ConfigError, load
    from kilonova.operate.doctor.all_checks import run_checks
    from kilonova.operate.doctor.boot_test import BootOptions
    from kilonova.operate.doctor.report import Finding
    from kilonova.operate.placement.status import Result

    files = arguments.config_file or [config_options.DEFAULT_FILE]
    try:
        conf = load(files, warn=False)
        placement = load(arguments.placement_config_file or files, application="placement", warn=False)
    except ConfigError as error:
        is_missing = not all(map(os.path.exists, (*files, *arguments.placement_config_file)))
        report.add(Finding("configuration", Result.FAILURE, str(error), _NO_FILE if is_missing else _WRONG_FILE))
        return
    has_placement = arguments.placement_config_file or placement.placement_database.connection
    seconds = 600.0 if arguments.boot_timeout is None else arguments.boot_timeout
    hosts = tuple(arguments.hosts or ())
    boot = BootOptions(arguments.image, arguments.flavor, arguments.network, seconds, arguments.volume_type, hosts)
    run_checks(report, conf, placement if has_placement else None, boot if arguments.boot else None)
    if conf.takeover.nova_api_url and conf.api_database.connection:
        from kilonova.cmd.takeover import handover

        report.check("shared cloud", "kilonova import status", lambda: handover.check_health(conf), optional=True)


def _print_finding(finding: Finding) -> None:
    print(
        f"{finding.result.name.lower():<8} {finding.check}: {to_printable(finding.details, keep_lines=True)}",
        flush=True,
    )
    if finding.fix:
        print(f"{'':<8} Fix: {finding.fix}", flush=True)
