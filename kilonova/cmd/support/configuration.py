"""Options of commands that read a configuration file, change databases, and end."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Any

from kilonova.cmd.support.service_process import BadConfiguration

DEFAULT_FILE = Path("/etc/kilonova/kilonova.conf")


def options(parser: argparse.ArgumentParser, *, inner: bool = False) -> None:
    """Add options that can stand before the name of the action or, with `inner`, after it."""
    text = f"a configuration file; repeatable (default {DEFAULT_FILE} if it exists)"
    place: dict[str, Any] = {"dest": "inner_config_file"} if inner else {}
    parser.add_argument("--config-file", type=Path, action="append", default=[], metavar="FILE", help=text, **place)
    patience(parser, "a database", default=argparse.SUPPRESS if inner else 0.0)


def patience(parser: argparse.ArgumentParser, what: str, default: float | str = 0.0) -> None:
    """Add the option --wait. what: the thing to wait for."""
    text = f"seconds to wait for {what} to answer (default 0)"
    parser.add_argument("--wait", type=seconds, default=default, metavar="SECONDS", help=text)


def load(arguments: argparse.Namespace, application: str = "compute") -> Any:
    """Load the configuration for an application. Raises BadConfiguration."""
    from kilonova.conf.load import ConfigError
    from kilonova.conf.load import load as read

    try:
        return read(files(arguments), application=application, warn=False)
    except ConfigError as error:
        raise BadConfiguration(str(error)) from error


def files(arguments: argparse.Namespace) -> list[Path]:
    """Return the configuration files in the options, or the default file if it exists."""
    asked = [*arguments.config_file, *getattr(arguments, "inner_config_file", ())]
    return asked or [path for path in (DEFAULT_FILE,) if path.exists()]


def say(line: str) -> None:
    """Print a line for people to standard error, so that standard output contains only data."""
    print(line, file=sys.stderr, flush=True)


def seconds(text: str) -> float:
    """Parse the value of an option as a number of seconds."""
    try:
        found = float(text)
    except ValueError:
        found = -1.0
    if not 0 <= found < float("inf"):
        raise argparse.ArgumentTypeError(f"{text} is not a number of seconds")
    return found
