"""`nova-status upgrade check`: exits with 0 for success, 1 for warnings, 2 for failures and 255 if it cannot check."""

from __future__ import annotations

import logging
import textwrap
import traceback
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from kilonova.cmd.nova import global_options
from kilonova.cmd.support import config_options
from kilonova.conf.errors import ConfigError
from kilonova.core.escaping import to_printable

if TYPE_CHECKING:
    from kilonova.operate.doctor.report import Finding

_PROGRAM: Final = "nova-status"
_WIDTH: Final = 68


def run(words: Sequence[str]) -> int:
    """Run the command that the words name, and return its exit code."""
    parser = global_options.build_parser(_PROGRAM, "Check whether a Kilonova deployment is ready for this release.")
    categories = parser.add_subparsers(dest="category", metavar="CATEGORY", required=True)
    categories.add_parser("version", help="print the version")
    upgrade = categories.add_parser("upgrade", help="`upgrade check` runs the checks")
    upgrade.add_argument("action", choices=("check",))
    arguments = parser.parse_args(words)
    if arguments.category == "version":
        print(global_options.format_version())
        return 0
    try:
        from kilonova.conf.load import load
        from kilonova.operate.upgrade_checks import run_checks

        logging.getLogger().addHandler(logging.NullHandler())  # problems are printed as results
        is_own = global_options.uses_own_file(arguments)
        files = [config_options.DEFAULT_FILE] if is_own else global_options.list_files(_PROGRAM, arguments)
        findings = run_checks(load(files, warn=False))
    except ConfigError as error:
        config_options.print_notice(f"{_PROGRAM}: {error}")
        return global_options.EXIT_FAILED
    except Exception:  # Python's own exit code, 1, would pass as a warning
        traceback.print_exc()
        return global_options.EXIT_FAILED
    _print_results(findings)
    return max(int(finding.result) for finding in findings)


def _print_results(findings: Sequence[Finding]) -> None:
    """Print the results in the layout of oslo.upgradecheck."""
    blocks = [["Upgrade Check Results"]]
    for finding in findings:
        details = textwrap.wrap(f"Details: {to_printable(finding.details) or None}", _WIDTH, subsequent_indent="  ")
        blocks.append([f"Check: {finding.check}", f"Result: {finding.result.name.capitalize()}", *details])
    rule = f"+{'-' * (_WIDTH + 2)}+"
    print(rule)
    for block in blocks:
        print(*(f"| {line:<{_WIDTH}} |" for line in block), rule, sep="\n")
