"""An argparse helper for commands with actions, such as `save` in `kilonova snapshot save`."""

from __future__ import annotations

import argparse
from collections.abc import Callable


class Subcommands:
    """A builder of argparse subcommands. The chosen subcommand's function is parsed into `handler`."""

    def __init__(self, parser: argparse.ArgumentParser) -> None:
        self._parsers = parser.add_subparsers(metavar="ACTION", required=True)

    def add(self, name: str, handler: Callable[[argparse.Namespace], object], text: str) -> argparse.ArgumentParser:
        """Add a subcommand with its help text, and return its parser."""
        parser = self._parsers.add_parser(name, help=text, description=f"{text[0].upper()}{text[1:]}.")
        parser.set_defaults(handler=handler)
        return parser
