"""The --config-file and --wait options, and configuration loading, for one-shot database commands."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any

from kilonova.cmd.support.service_process import BadConfiguration

DEFAULT_FILE = Path("/etc/kilonova/kilonova.conf")


def add_options(parser: argparse.ArgumentParser, *, inner: bool = False) -> None:
    """Add the options --config-file and --wait to a command's argument parser.

    inner: `parser` belongs to a nested subcommand, such as the `sync` of `kilonova db sync`.
    """
    text = f"configuration file to read; repeatable (default {DEFAULT_FILE} if it exists)"
    place: dict[str, Any] = {"dest": "inner_config_file"} if inner else {}
    parser.add_argument("--config-file", type=Path, action="append", default=[], metavar="FILE", help=text, **place)
    add_wait_option(parser, "a database", default=argparse.SUPPRESS if inner else 0.0)


def add_wait_option(parser: argparse.ArgumentParser, what: str, default: float | str = 0.0) -> None:
    """Add the --wait option. `what` names the service to wait for in the help text."""
    text = f"seconds to wait for {what} to become reachable (default 0)"
    parser.add_argument("--wait", type=parse_seconds, default=default, metavar="SECONDS", help=text)


def load(arguments: argparse.Namespace, application: str = "compute") -> Any:
    """Load the configuration for an application. Raises BadConfiguration."""
    from kilonova.conf.load import ConfigError
    from kilonova.conf.load import load as read

    try:
        conf = read(list_files(arguments), application=application, warn=False)
    except ConfigError as error:
        raise BadConfiguration(str(error)) from error
    warn_of_unknown_options(arguments, conf)
    return conf


def warn_of_unknown_options(arguments: argparse.Namespace, conf: Any) -> None:
    """Print a warning for each unknown option, once per command.

    Otherwise, a misspelled `connection` would silently select the default SQLite database.
    """
    from kilonova.conf.review import review

    if not getattr(arguments, "config_reviewed", False):
        arguments.config_reviewed = True
        for finding in review(conf, ()).findings:
            if finding.result == "unknown":
                print_notice(f"Warning: {finding.message}")


def load_existing(arguments: argparse.Namespace) -> Any:
    """Load the configuration of a deployment that must exist already. Raises BadConfiguration.

    Opening the default SQLite databases would create them, and so hide a forgotten --config-file.
    """
    conf = load(arguments)
    has_url = conf.api_database.connection or conf.database.connection
    if not (list_files(arguments) or has_url or Path(conf.state_path).exists()):
        raise BadConfiguration(
            "No database is configured: name the deployment's file with --config-file."
            " A cloud of `kilonova up` has no such file, and each start upgrades its databases."
        )
    return conf


def list_files(arguments: argparse.Namespace) -> list[Path]:
    """Return the configuration files given on the command line, or else the default file if it exists."""
    given = [*arguments.config_file, *getattr(arguments, "inner_config_file", ())]
    return given or [path for path in (DEFAULT_FILE,) if may_exist(path)]


def may_exist(path: Path) -> bool:
    """Return whether a default file exists, or its directory is closed to this user. Reading it then reports that."""
    try:
        return path.exists()
    except PermissionError:
        return True


def print_notice(line: str) -> None:
    """Print a line for people to standard error, so that standard output contains only data."""
    print(line, file=sys.stderr, flush=True)


def parse_seconds(text: str) -> float:
    """Parse the value of an option as a number of seconds."""
    try:
        value = float(text)
    except ValueError:
        value = -1.0
    if not 0 <= value < float("inf"):
        raise argparse.ArgumentTypeError(f"{text} is not a number of seconds")
    return value
