"""A `nova-manage` console script that translates its arguments to `kilonova` commands.

These commands are supported:
    nova-manage [--config-file FILE] cell_v2 ACTION …    is    kilonova cell ACTION …
    nova-manage [--config-file FILE] db sync|version     is    kilonova db sync|version --cell
                                     … archive_deleted_rows|purge is kilonova db archive_deleted_rows|purge
    nova-manage [--config-file FILE] api_db sync|version is    kilonova db sync|version --api
    nova-manage [--config-file FILE] placement audit     is    kilonova placement audit
                                     … heal_allocations  is    kilonova placement heal --check missing
                                     … sync_aggregates   is    kilonova aggregates sync

Exit codes are Nova's for `placement`, `archive_deleted_rows` and `purge`, and otherwise those of `kilonova`;
2 for an unknown category or action, 127 for unsupported options of `placement`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final, NoReturn

from kilonova.cmd import main
from kilonova.core import stack_dump

_VALUES: Final = ("--config-file", "--wait")
_IGNORED: Final = ("--debug", "-d", "--verbose", "-v")
_IGNORED_VALUES: Final = ("--log-file", "--log-dir")


def run(arguments: Sequence[str]) -> int:
    """Translate the arguments and run the equivalent `kilonova` command."""
    try:
        return _run(arguments)
    except OptionsUnsupported as error:
        print(f"nova-manage: {error}", file=sys.stderr)
        return _EXIT_UNSUPPORTED


def _run(arguments: Sequence[str]) -> int:
    options, words = _split_global_options(list(arguments))
    if words[:1] in ([], ["help"]) or arguments[:1] in (["-h"], ["--help"]):
        print(_format_usage(), file=sys.stdout if arguments else sys.stderr)
        return 0 if arguments else 2
    category, rest = words[0], words[1:]
    if category not in CATEGORIES:
        print(f"nova-manage: Unknown category {category}. Choose from {', '.join(CATEGORIES)}.", file=sys.stderr)
        return 2
    return main.main(CATEGORIES[category](options, rest))


def script() -> NoReturn:
    """Run `nova-manage` as a console script and exit with its exit code."""
    stack_dump.install()
    sys.exit(run(sys.argv[1:]))


def _split_global_options(words: list[str]) -> tuple[list[str], list[str]]:
    """Split the arguments into global options, without the ignored ones, and the command (such as `db sync`)."""
    options: list[str] = []
    while words and words[0].startswith("-"):
        word = words.pop(0)
        name, separator, value = word.partition("=")
        values = [] if separator or name in _IGNORED or not words else [words.pop(0)]
        if name == "--config-dir":
            options += [f"--config-file={path}" for path in _list_config_dir(value or "".join(values))]
        elif name not in (*_IGNORED, *_IGNORED_VALUES):
            options += [word, *values]
    return options, words


def _list_config_dir(name: str) -> list[Path]:
    """Return the *.conf files of a directory in oslo.config's order. Raises OptionsUnsupported if it is missing."""
    if not name or not Path(name).is_dir():
        raise OptionsUnsupported(f"--config-dir takes a directory, but got {name or 'nothing'}.")
    return sorted(Path(name).glob("[!.]*.conf"))


def _translate_cell_v2(options: list[str], rest: list[str]) -> list[str]:
    return ["cell", *options, *rest]


def _build_db_translator(kind: str) -> Callable[[list[str], list[str]], list[str]]:
    def words(options: list[str], rest: list[str]) -> list[str]:
        if rest[:1] in (["archive_deleted_rows"], ["purge"]):
            return ["db", *options, *rest, "--exit-codes", "nova"]
        chosen = [] if not rest or rest[0].startswith("-") or "--local_cell" in rest else [f"--{kind}"]
        return ["db", *options, *rest[:1], *chosen, *rest[1:]]

    return words


class OptionsUnsupported(ValueError):
    """An action's options are unsupported or cannot be combined. The message is a full sentence."""


_EXIT_UNSUPPORTED: Final = 127
_AUDIT: Final = {"--delete": ("--fix", "--check", "orphan"), "--resource_provider": ("--provider",)}
_HEAL: Final = {"--instance": ("--consumer",), "--skip-port-allocations": ()}
_UNSUPPORTED_OPTIONS: Final = {
    "--cell": "--cell is not supported: the servers of all cells are read from the API",
    "--force": "--force is not supported: existing allocations are never overwritten",
}


def _translate_placement(options: list[str], rest: list[str]) -> list[str]:
    """Translate a `nova-manage placement` command to `kilonova` arguments. Raises OptionsUnsupported."""
    action, words = (rest[0] if rest else ""), [word for word in rest[1:] if word not in _IGNORED]
    if action == "audit":
        return ["placement", *options, "audit", "--exit-codes", "audit", *_translate_options(words, _AUDIT)]
    if action == "heal_allocations":
        _check_heal(words)
        own = ("--exit-codes", "heal_allocations", "--check", "missing")
        return ["placement", *options, "heal", *own, *_translate_options(words, _HEAL)]
    if action == "sync_aggregates":
        return ["aggregates", *options, "sync", *words]
    return ["placement", *options, *rest[:1], *words]


def _translate_options(words: list[str], table: Mapping[str, tuple[str, ...]]) -> list[str]:
    translated: list[str] = []
    for word in words:
        name, separator, value = word.partition("=")
        replacement = table.get(name)
        translated += [word] if replacement is None else [*replacement, *([value] if separator else [])]
    return translated


def _check_heal(words: list[str]) -> None:
    names = [word.partition("=")[0] for word in words]
    for name, text in _UNSUPPORTED_OPTIONS.items():
        if name in names:
            raise OptionsUnsupported(f"{text}.")
    if "--max-count" in names:
        at = names.index("--max-count")
        value = words[at].partition("=")[2] or (words[at + 1] if at + 1 < len(words) else "")
        if not (value.isascii() and value.isdigit() and int(value)):
            raise OptionsUnsupported(f"--max-count takes a number above 0, but got {value or 'nothing'}.")


CATEGORIES: Final[dict[str, Callable[[list[str], list[str]], list[str]]]] = {
    "cell_v2": _translate_cell_v2,
    "db": _build_db_translator("cell"),
    "api_db": _build_db_translator("api"),
    "placement": _translate_placement,
}


def _format_usage() -> str:
    return "usage: nova-manage [--config-file FILE] {cell_v2,db,api_db,placement} ACTION [options]\n\n" + (
        "`nova-manage CATEGORY --help` shows a category's actions. See also `kilonova --help`."
    )


if __name__ == "__main__":
    script()
