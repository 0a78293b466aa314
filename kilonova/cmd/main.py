"""Entry point of the `kilonova` command: parses the command line and runs a subcommand.

Only the chosen subcommand's module is imported, so that help is fast. That module has `configure(parser)` and
`run(arguments) -> exit code`. A KilonovaError or ConfigError is printed to standard error, with exit code 1. Invalid
options and a full disk give exit code 2.
"""

from __future__ import annotations

import argparse
import errno
import gc
import importlib
import keyword
import os
import sys
from collections.abc import Collection, Sequence
from types import ModuleType
from typing import Any, NamedTuple, NoReturn

from kilonova import __version__
from kilonova.conf.errors import ConfigError
from kilonova.core import lazy_imports, stack_dump
from kilonova.core.errors import KilonovaError
from kilonova.core.escaping import to_printable


class CommandGroup(NamedTuple):
    """A section of `kilonova --help`, with the subpackage of `kilonova.cmd` that implements its commands."""

    package: str
    title: str
    commands: dict[str, str]


GROUPS = (
    CommandGroup("cloud", "A cloud on this machine", {
        "up": "start a whole cloud in one process",
        "env": "print the variables that point OpenStack clients at the cloud",
        "page": "open the cloud's web UI as its administrator",
        "status": "show the state and the problems of a cloud",
        "logs": "print the cloud's log, or follow it",
        "down": "stop the cloud and keep its data",
        "cloud-file": "write a file for `up --cloud-file` from any OpenStack cloud",
        "backup": "copy the cloud to a directory, even while it runs",
        "restore": "create a cloud from a backup",
    }),
    CommandGroup("guests", "QEMU guests (kilonova up --guests qemu)", {
        "image": "add an image that QEMU guests can boot",
        "ssh": "log in to a server by its name",
        "inside": "run a program inside the cloud's networks",
    }),
    CommandGroup("diagnose", "Find out why", {
        "explain": "show why the scheduler chose a server's host, or found none",
        "story": "show what happened to a server, and how long each step took",
        "simulate": "show where a server would go, without creating it",
        "capacity": "count how many more servers fit, or check room for lost hosts",
        "record": "save recent scheduling requests and the hosts to a file",
        "replay": "schedule recorded requests with other settings, and compare",
    }),
    CommandGroup("lab", "Lab", {
        "reset": "return the running cloud to the state of its first start",
        "snapshot": "save the whole state of the cloud, or return to a saved one",
        "fault": "make operations, hosts or servers fail or wait, on demand",
        "calls": "record API calls, compare recordings, replay them as a test",
        "guest": "make a simulated guest shut down, crash or pause",
    }),
    CommandGroup("operate", "Operate a deployment", {
        "bootstrap": "create the service users, roles and endpoints in Keystone",
        "config": "show which options of a nova.conf are applied, and which not",
        "doctor": "check a deployment, and name the settings that are wrong",
        "db": "create or upgrade database tables; archive deleted servers",
        "cell": "register cells, and add new hosts to them",
        "host": "drain a host for maintenance, and move its servers back",
        "ha": "fence failed hosts and restart their servers elsewhere",
        "rebalance": "migrate servers to even the loads of hosts, or to empty hosts",
        "aggregates": "check host aggregates for mistakes; sync them to Placement",
        "reconcile": "list the automatic repairs and their findings, or apply them",
        "nova-commands": "create nova-compute and Nova's other programs for installers",
    }),
    CommandGroup("takeover", "Migrate from Nova", {
        "import": "check, copy and compare a running Nova, and switch to Kilonova",
        "handover": "switch from Nova one host at a time, or hand a host back",
        "export": "give the cloud back to Nova",
    }),
    CommandGroup("services", "Run a single service", {
        "api": "run the Compute API",
        "placement": "run Placement, or check, repair or import its database",
        "conductor": "run a conductor, which carries out long operations",
        "scheduler": "run a scheduler, which chooses hosts",
        "agent": "run an agent, which controls hypervisors",
        "metadata": "run the metadata service for cloud-init",
        "consoleproxy": "run the proxy that shows guest consoles in browsers",
        "embedded": "run the built-in identity, image, network and volume services",
    }),
    CommandGroup("shell", "Shell", {
        "completion": "print the script for tab completion in bash, zsh or fish",
    }),
)  # fmt: skip
COMMANDS = {name: text for group in GROUPS for name, text in group.commands.items()}
"""The subcommands with their help texts."""
_START_THRESHOLD = 100_000  # new objects between collections; imports make many objects, and little garbage
_SYNONYMS = {
    **dict.fromkeys(("start", "run", "serve", "create"), "up"),
    **dict.fromkeys(("stop", "halt", "shutdown", "kill"), "down"),
    **dict.fromkeys(("ui", "web", "gui", "dashboard", "open"), "page"),
    **dict.fromkeys(("ps", "info", "health"), "status"),
    "restart": "down, and then up",
}
"""What other tools call the commands, for the message about an unknown one."""


class _Parser(argparse.ArgumentParser):
    """A parser that itself refuses unknown arguments, so that the error shows the usage of the subcommand."""

    _commands: Collection[str] = ()

    def add_subparsers(self, **options: Any) -> Any:
        action = super().add_subparsers(**options)
        self._commands = action.choices
        return action

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        first = args[0] if args else ""
        if first.startswith("--") and first[2:] in self._commands and first not in self._option_string_actions:
            self.error(f"{first} is not an option. Did you mean `{self.prog} {first[2:]}`?")
        parsed, unknown = super().parse_known_args(args, namespace)
        if unknown and "_ARGCOMPLETE" not in os.environ:
            self.error(f"unrecognized arguments: {' '.join(unknown)}")
        return parsed, unknown


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the subcommand that the arguments name and return its exit code."""
    if "_ARGCOMPLETE" in os.environ:
        _complete()
    words = list(sys.argv[1:] if arguments is None else arguments) or ["help"]
    if words[0] == "help":
        words = [*words[1:], "--help"]
    elif words == ["version"]:
        words = ["--version"]
    name = next((word for word in words if not word.startswith("-")), None)
    parser = _parser(name)
    if name not in COMMANDS and words[0] == name:
        parser.error(_format_unknown_command(words[0]))
    parsed = parser.parse_args(words)
    module = import_command(parsed.command)
    try:
        return int(module.run(parsed))
    except (KilonovaError, ConfigError) as error:
        _print_error(error, parsed)
        return 1
    except UnicodeEncodeError as error:
        print(f"kilonova: {describe_unencodable(error)}", file=sys.stderr)
        return 2
    except BrokenPipeError:  # standard output was closed, for example by `head`
        sys.stderr.close()
        return 1
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        print(f"kilonova: {error.filename or 'the output'} cannot be written: the disk is full.", file=sys.stderr)
        return 2  # for some commands, 1 is a result


def describe_unencodable(error: UnicodeEncodeError) -> str:
    """Return the message for a text that cannot be stored or sent, such as an argument that is not UTF-8."""
    wrong = ascii(error.object[error.start : error.end])  # the rest may be a password
    return f"An argument or another text has {wrong}, which is not valid in {error.encoding.upper()}."


def _print_error(error: KilonovaError | ConfigError, parsed: argparse.Namespace) -> None:
    """Print an error, with the file and the line of the configuration option that it names."""
    from kilonova.cmd.support.config_options import list_files

    text = str(error)
    if hasattr(parsed, "config_file") and list_files(parsed):
        from kilonova.conf.config_files import add_location

        text = add_location(text, list_files(parsed))
    print(f"kilonova: {to_printable(text, keep_lines=True)}", file=sys.stderr)


def script() -> NoReturn:
    """Run `kilonova` as a console script and exit with its exit code."""
    gc.set_threshold(_START_THRESHOLD)
    stack_dump.install()
    lazy_imports.postpone_in_libraries()
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.excepthook = lambda *_: None  # no traceback; Python still ends by the signal, which stops a shell's loop
        raise


def import_command(name: str) -> ModuleType:
    """Import the module of a subcommand."""
    package = next(group.package for group in GROUPS if name in group.commands)
    module = f"{name}_" if keyword.iskeyword(name) else name.replace("-", "_")
    return importlib.import_module(f"kilonova.cmd.{package}.{module}")


def _complete() -> None:
    """Print completions for the shell script of `kilonova completion`, and exit."""
    import argcomplete

    name = next((word for word in os.environ.get("COMP_LINE", "").split()[1:] if word in COMMANDS), None)
    argcomplete.autocomplete(_parser(name), always_complete_options=False)


def _format_unknown_command(name: str) -> str:
    from difflib import get_close_matches

    similar = _SYNONYMS.get(name) or " or ".join(get_close_matches(name, COMMANDS, 2))
    return f"there is no command {name}. " + (f"Did you mean {similar}?" if similar else "See `kilonova --help`.")


def _format_overview() -> str:
    lines = ["An OpenStack-compatible compute control plane. Start with `kilonova up`."]
    for _, title, commands in GROUPS:
        lines += ["", f"{title}:", *(f"  {name:<13} {text}" for name, text in commands.items())]
    return "\n".join(lines)


def _parser(name: str | None) -> argparse.ArgumentParser:
    """Build the argument parser. Only the subcommand `name` is imported and gets its options."""
    parser = _Parser(
        prog="kilonova",
        usage="kilonova COMMAND [options]",
        description=_format_overview(),
        epilog="`kilonova COMMAND --help` shows the options of a command.",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("-V", "--version", action="version", version=f"kilonova {__version__}")
    commands = parser.add_subparsers(
        dest="command", metavar="COMMAND", required=True, prog="kilonova", help=argparse.SUPPRESS
    )
    for command, text in COMMANDS.items():
        if name in COMMANDS and command != name:  # 45 parsers take a tenth of the time of `kilonova status`
            continue
        child = commands.add_parser(command, help=text, description=text[0].upper() + text[1:] + ".")
        if command == name:
            import_command(command).configure(child)
    return parser


if __name__ == "__main__":
    script()
