"""`kilonova logs`: prints the log of the cloud in a state directory, whether it runs or not."""

from __future__ import annotations

import argparse
import os
import sys
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final

from kilonova.cmd.support import state_dir
from kilonova.conf.all_in_one import LOG_FILE
from kilonova.core import clock, errors
from kilonova.core.escaping import to_printable

_POLL_S: Final = 0.2


class LogUnreadable(errors.NotFound):
    code = "log_unreadable"
    message = "The log {path} cannot be read: {reason}. If you started the cloud with --state-dir, give it here too."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova logs` to its argument parser."""
    state_dir.configure(parser)
    parser.add_argument("-f", "--follow", action="store_true", help="keep printing new lines, until Ctrl-C")
    text = "print only the last N of the existing lines (default: all since the log was last rotated)"
    parser.add_argument("-n", "--lines", type=_parse_count, metavar="N", help=text)


def _parse_count(text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) < 10):
        raise argparse.ArgumentTypeError(f"{text!r} is not a number of lines")
    return int(text)


def run(arguments: argparse.Namespace) -> int:
    """Print the log and, with --follow, what is added to it."""
    path = state_dir.get_path(arguments) / LOG_FILE
    try:
        file: BinaryIO = path.open("rb")
    except OSError as error:
        raise LogUnreadable(path=str(path), reason=(error.strerror or str(error)).lower()) from error
    try:
        _print(file if arguments.lines is None else deque(file, arguments.lines))
        while arguments.follow:
            clock.sleep(_POLL_S)
            file = _print_new_lines(file, path)
    except KeyboardInterrupt:
        return 130
    finally:
        file.close()
    return 0


def _print_new_lines(file: BinaryIO, path: Path) -> BinaryIO:
    """Print what was added, and return the file to read next: another one after a rotation or `up --fresh`."""
    status = None
    with suppress(OSError):
        status = path.stat()
    _print(file)
    own = os.fstat(file.fileno())
    if status and (not os.path.samestat(status, own) or own.st_size < file.tell()):
        with suppress(OSError):
            following = path.open("rb")
            file.close()
            return following
    return file


def _print(lines: Iterable[bytes]) -> None:
    for line in lines:
        print(to_printable(line.decode(errors="replace"), keep_lines=True), end="")
    sys.stdout.flush()
