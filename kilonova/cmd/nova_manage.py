"""`nova-manage`: Nova's management commands, with Nova's options and exit codes.

Errors for which Nova has no exit code of their own give 255, because 1 often means "run me again" or "work was done".
The command prints its results and writes no log.
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import traceback
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, NoReturn

from kilonova.cmd import main
from kilonova.cmd.nova import (
    global_options,
    manage_cells,
    manage_db,
    manage_limits,
    manage_placement,
    manage_servers,
    manage_volumes,
)
from kilonova.cmd.nova.global_options import EXIT_FAILED
from kilonova.cmd.support import config_options, database_actions
from kilonova.cmd.support.config_options import print_notice
from kilonova.cmd.support.database_actions import Action, HostAction
from kilonova.conf.errors import ConfigError
from kilonova.core import stack_dump
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.escaping import to_printable

_PROGRAM: Final = "nova-manage"
_EXIT_UNSUPPORTED: Final = 127
_REFUSED: Final = {
    ("db", "ironic_compute_node_move"): (EXIT_FAILED, "Kilonova has no driver for Ironic"),
}
"""Nova's actions that Kilonova does not have, with their exit code and the reason."""


@dataclass(frozen=True)
class Category:
    """A category of actions.

    run: takes the category's name, the configuration options and the remaining words, and returns the exit code.
    failure: the exit code of an unexpected error.
    """

    run: Callable[[str, list[str], list[str]], int]
    failure: int = EXIT_FAILED


def run(arguments: Sequence[str]) -> int:
    """Run the action that the arguments name, and return its exit code."""
    parser = _build_parser()
    parsed = parser.parse_args(arguments)
    name, rest = (parsed.words[0] if parsed.words else None), parsed.words[1:]
    if name in (None, "help"):
        parser.print_help(sys.stdout if name else sys.stderr)
        return 0 if name else 2
    if name == "version":
        print(global_options.format_version())
        return 0
    if name not in CATEGORIES:
        return _fail(f"Unknown category {name}. Choose from {', '.join(CATEGORIES)}.", 2)
    if rest and (refused := _REFUSED.get((name, rest[0]))):
        return _fail(f"`{name} {rest[0]}` is not supported: {refused[1]}.", refused[0])
    category = CATEGORIES[name]
    try:
        return category.run(name, _list_options(parsed, rest), rest)
    except (manage_placement.OptionsUnsupported, global_options.ConfigDirMissing) as error:
        return _fail(str(error), _EXIT_UNSUPPORTED)
    except (KilonovaError, ConfigError) as error:
        return _fail(str(error), category.failure)
    except UnicodeEncodeError as error:
        return _fail(main.describe_unencodable(error), category.failure)
    except BrokenPipeError:  # standard output was closed, for example by `grep -q`
        return category.failure
    except Exception:
        traceback.print_exc()
        return category.failure


def script() -> NoReturn:
    """Run `nova-manage` as a console script and exit with its exit code."""
    stack_dump.install()
    if other := _find_other_program():
        print_notice(f"{_PROGRAM}: Warning: this is Kilonova's {_PROGRAM}. PATH has another one: {to_printable(other)}")
    sys.exit(run(sys.argv[1:]))


def _find_other_program() -> str | None:
    """Return the first `nova-manage` in PATH that is not Kilonova's, such as Nova's own on a controller."""
    for directory in os.get_exec_path():
        if (path := shutil.which(_PROGRAM, path=directory)) is None:
            continue
        with suppress(OSError), open(path, "rb") as file:
            if b"kilonova.cmd" in file.read(4096):
                continue
        return path
    return None


def _build_parser() -> argparse.ArgumentParser:
    text = "Nova's management commands for Kilonova. `nova-manage CATEGORY --help` shows the actions of a category."
    parser = global_options.build_parser(_PROGRAM, text)
    parser.add_argument("--wait", metavar="SECONDS", help="seconds to wait for a database to become reachable")
    parser.add_argument("--verbose", "-v", action="store_true", help=argparse.SUPPRESS)
    text = f"{', '.join(CATEGORIES)} or version, followed by an action and its options"
    parser.add_argument("words", nargs=argparse.REMAINDER, metavar="CATEGORY", help=text)
    return parser


def _list_options(parsed: argparse.Namespace, rest: list[str]) -> list[str]:
    """Return the global options as those of a `kilonova` command."""
    names = {word.partition("=")[0] for word in rest}
    has_own_files = not parsed.sources and not names.isdisjoint(("--config-file", "--state-dir"))
    files = [] if has_own_files or global_options.uses_own_file(parsed) else global_options.list_files(_PROGRAM, parsed)
    options = [word for path in files for word in ("--config-file", str(path))]
    return options if parsed.wait is None else [*options, "--wait", parsed.wait]


def _fail(text: str, code: int) -> int:
    print_notice(f"{_PROGRAM}: {to_printable(text, keep_lines=True)}")
    return code


def _build_category(actions: Mapping[str, Action | HostAction], failure: int = EXIT_FAILED) -> Category:
    def run_action(name: str, options: list[str], rest: list[str]) -> int:
        parser = argparse.ArgumentParser(prog=f"{_PROGRAM} {name}")
        database_actions.configure(parser, actions)
        parsed = parser.parse_args([*options, *rest])
        if isinstance(action := actions[parsed.action], HostAction):
            return action.run(parsed, config_options.load(parsed))
        return database_actions.run(action, parsed, program=_PROGRAM, failure=failure)

    return Category(run_action, failure)


def _run_db(kind: str, name: str, options: list[str], rest: list[str]) -> int:
    parser = argparse.ArgumentParser(prog=f"{_PROGRAM} {name}")
    manage_db.configure(parser, kind)
    return manage_db.run(parser.parse_args([*options, *rest]), kind)


def _run_placement(_name: str, options: list[str], rest: list[str]) -> int:
    if not rest or (rest[0].startswith("-") and rest[0] not in ("-h", "--help")):
        return _fail("`placement` needs an action: audit, heal_allocations or sync_aggregates.", 2)
    return main.main(manage_placement.translate(options, rest))


CATEGORIES: Final[Mapping[str, Category]] = {
    "api_db": Category(partial(_run_db, "api")),
    "cell_v2": _build_category(manage_cells.ACTIONS),
    "db": Category(partial(_run_db, "cell")),
    "placement": Category(_run_placement),
    "libvirt": _build_category(manage_servers.LIBVIRT, 1),
    "volume_attachment": _build_category(manage_volumes.ACTIONS, 1),
    "image_property": _build_category(manage_servers.IMAGE_PROPERTY, 1),
    "limits": _build_category(manage_limits.ACTIONS, 1),
}


if __name__ == "__main__":
    script()
