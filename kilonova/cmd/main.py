"""The `kilonova` command. Only the module of the chosen subcommand is imported, so that help is fast.

The module of a subcommand has `configure(parser)` and `run(arguments) -> exit code`. A KilonovaError is printed as one
sentence to standard error, with exit code 1. Invalid options have exit code 2.
"""

from __future__ import annotations

import argparse
import importlib
import sys
from collections.abc import Sequence
from typing import NoReturn

from kilonova import __version__
from kilonova.core.errors import KilonovaError

COMMANDS: dict[str, str] = {
    "up": "start a whole cloud in this process, or go on with the one that is there",
    "status": "say whether the cloud runs, and where",
    "page": "open the cloud's web page, signed in as its administrator",
    "down": "stop the cloud",
    "backup": "copy the cloud as it is at this moment, running or not",
    "restore": "make a cloud from a backup",
    "api": "run the Compute API",
    "placement": "run Placement",
    "conductor": "run a conductor",
    "scheduler": "run a scheduler",
    "agent": "run an agent with its hypervisors",
    "metadata": "run the metadata service, which tells guests about themselves",
    "consoleproxy": "run the console proxy, which leads browsers to the consoles of guests",
    "embedded": "run the small identity, image, network and volume services",
    "guest": "have a simulated guest shut down, crash or be paused by itself",
    "db": "make the tables of databases, bring them up to date, or archive deleted servers",
    "cell": "register cells and take hosts into service",
    "host": "move all servers off a host for its maintenance, and bring them back",
    "explain": "say why the scheduler chose a server's host, or found none",
    "story": "show what happened to a server, and how long each step took",
    "simulate": "say which host the scheduler would choose, without claiming it",
    "capacity": "say how many more servers of a flavor fit, and what runs out first",
    "aggregates": "say what is wrong with the aggregates of a cloud",
    "reconcile": "list what conductors repair by themselves, or run it now, or only show what there is to do",
    "record": "keep requests and host states in a file, for `replay`",
    "replay": "schedule recorded requests again under other settings, and compare",
    "bootstrap": "make users, roles, services and endpoints in an identity service",
}
"""The subcommands with their help texts. Their modules are `kilonova.cmd.<name>`."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a subcommand; returns its exit code."""
    words = list(sys.argv[1:] if arguments is None else arguments) or ["--help"]
    name = next((word for word in words if not word.startswith("-")), None)
    parser = _parser(name)
    parsed = parser.parse_args(words)
    module = importlib.import_module(f"kilonova.cmd.{parsed.command}")
    try:
        return int(module.run(parsed))
    except KilonovaError as error:
        print(f"kilonova: {error.text}", file=sys.stderr)
        return 1
    except BrokenPipeError:  # standard output was closed, for example by `head`
        sys.stderr.close()
        return 1


def script() -> NoReturn:
    """The console script."""
    sys.exit(main())


def _parser(name: str | None) -> argparse.ArgumentParser:
    """The parser. Only the subcommand `name` gets its options."""
    parser = argparse.ArgumentParser(
        prog="kilonova",
        description="An OpenStack-compatible compute control plane.",
        epilog="`kilonova COMMAND --help` says what a command takes.",
    )
    parser.add_argument("-V", "--version", action="version", version=f"kilonova {__version__}")
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", required=True)
    for command, text in COMMANDS.items():
        child = commands.add_parser(command, help=text, description=text[0].upper() + text[1:] + ".")
        if command == name:
            importlib.import_module(f"kilonova.cmd.{command}").configure(child)
    return parser


if __name__ == "__main__":
    script()
