"""The syntax of the shells for which `kilonova env` prints commands."""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable
from typing import Final

from kilonova.core.data_classes import dataclass


@dataclass(frozen=True)
class Shell:
    """One shell's syntax: format strings to set a variable, unset it and evaluate a command's output."""

    export: str
    unset: str
    apply: str
    quote: Callable[[str], str]


def _quote_for_fish(text: str) -> str:
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


_POSIX: Final = Shell("export {}={};", "unset {};", 'eval "$({})"', shlex.quote)
SHELLS: Final = {
    "sh": _POSIX,
    "bash": _POSIX,
    "zsh": _POSIX,
    "fish": Shell("set -gx {} {};", "set -e {};", "{} --shell fish | source", _quote_for_fish),
}


def format_eval(command: str) -> str:
    """Return the command line that evaluates the output of `command` in the user's login shell."""
    return SHELLS.get(os.path.basename(os.environ.get("SHELL", "")), _POSIX).apply.format(command)
