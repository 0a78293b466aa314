"""Generates docs/reference/cli.md from the parsers of the `kilonova` command."""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterator

from kilonova.cmd import main


def render_commands() -> Iterator[str]:
    """Yield the lines of cli.md: each command and subcommand with its arguments."""
    yield from ("# Command-line reference", "", "`kilonova COMMAND --help` shows the same in a terminal.")
    for group in main.GROUPS:
        yield from ("", f"## {group.title}")
        for name, summary in group.commands.items():
            (commands,) = _list_subcommands(main._parser(name))
            yield from _render_command(f"kilonova {name}", summary, commands.choices[name])


def _list_subcommands(parser: argparse.ArgumentParser) -> list[argparse._SubParsersAction[argparse.ArgumentParser]]:
    return [action for action in parser._actions if isinstance(action, argparse._SubParsersAction)]


def _render_command(words: str, summary: str, parser: argparse.ArgumentParser) -> Iterator[str]:
    yield from ("", f"### {words}", "", _escape(summary[:1].upper() + summary[1:]).rstrip(".") + ".")
    arguments = [
        action
        for action in parser._actions
        if not isinstance(action, argparse._HelpAction | argparse._SubParsersAction)
        and action.help != argparse.SUPPRESS
    ]
    if arguments:
        yield from ("", "| Argument | Meaning |", "|---|---|")
        yield from (f"| `{_format_argument(action)}` | {_format_help(action)} |" for action in arguments)
    for commands in _list_subcommands(parser):
        for choice in commands._choices_actions:
            yield from _render_command(f"{words} {choice.dest}", choice.help or "", commands.choices[choice.dest])


def _format_argument(action: argparse.Action) -> str:
    choices = "{" + ",".join(map(str, action.choices)) + "}" if action.choices else None
    names = " ".join(action.metavar) if isinstance(action.metavar, tuple) else action.metavar
    value = str(names or choices or action.dest.upper())
    flags = ", ".join(action.option_strings)
    return flags if action.nargs == 0 else f"{flags} {value}".strip()


def _format_help(action: argparse.Action) -> str:
    return _escape((action.help or "") % vars(action)) + (
        " (required)" if action.required and action.option_strings else ""
    )


def _escape(text: str) -> str:
    return re.sub(r"[|<]", r"\\\g<0>", " ".join(text.split()))
