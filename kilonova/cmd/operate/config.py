"""`kilonova config check`: says for each option in configuration files whether Kilonova applies it.

The exit code is that of `kilonova doctor`: 0, 1 for warnings, or 2 if a process would not start.
"""

from __future__ import annotations

import argparse
import logging
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING

from kilonova.cmd.support import table_output
from kilonova.cmd.support.subcommands import Subcommands
from kilonova.conf.unsupported_options import PROCESSES
from kilonova.core.escaping import to_printable

if TYPE_CHECKING:
    from kilonova.conf.review import Finding, Review

_QUIET = ("applied", "harmless", "ignored")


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
    from kilonova.operate.settings_check import review_files

    logging.getLogger().addHandler(logging.NullHandler())  # warnings are printed as findings
    review = review_files(arguments.files, arguments.service or PROCESSES)
    findings = [finding for finding in review.findings if not (arguments.quiet and finding.result in _QUIET)]
    document = [_to_document(finding) for finding in findings]
    table_output.show_document(document, arguments.format, lambda _: _print_findings(findings, review))
    return 2 if review.errors else 1 if review.warnings else 0


def _print_findings(findings: list[Finding], review: Review) -> None:
    from kilonova.conf.config_files import format_key

    for finding in sorted(findings, key=lambda finding: finding.result not in _QUIET):
        text = finding.message
        if finding.result in _QUIET:
            text = f"{finding.location}: {format_key(finding.key)}{finding.text and f' ({finding.text})'}"
        concerned = f" Concerns: {', '.join(finding.processes)}." if finding.processes else ""
        print(to_printable(f"{finding.result:<12} {text}{concerned}"))
    counts = Counter(finding.result for finding in review.findings)
    print(", ".join(f"{result}: {count}" for result, count in sorted(counts.items())) or "The files set no option.")


def _to_document(finding: Finding) -> dict[str, object]:
    fields = {"location": finding.location, "option": finding.key, "result": finding.result}
    return {**fields, "details": finding.text, "concerns": finding.processes}
