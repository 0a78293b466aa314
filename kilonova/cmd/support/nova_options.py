"""The options that name the databases of a Nova deployment's cells."""

from __future__ import annotations

import argparse

from kilonova.core.errors import Invalid


class CellRepeated(Invalid):
    code, message = "cell_repeated", "--cell-database names the cell {cell} twice."


def add_cell_options(parser: argparse.ArgumentParser) -> None:
    """Add --cell-database and --use-cell-mappings."""
    text = "database of one of Nova's cells, which is given by its name or UUID; repeatable"
    parser.add_argument("--cell-database", type=_parse_cell, action="append", default=[], metavar="CELL=URL", help=text)
    text = "find the other cells at the URLs that Nova has stored; in a restored dump, these are production's"
    parser.add_argument("--use-cell-mappings", action="store_true", help=text)


def get_cell_urls(arguments: argparse.Namespace) -> dict[str, str]:
    """Return the URLs of --cell-database by cell. Raises CellRepeated."""
    urls: dict[str, str] = {}
    for cell, url in arguments.cell_database:
        if urls.setdefault(cell, url) != url:
            raise CellRepeated(cell=cell)
    return urls


def _parse_cell(text: str) -> tuple[str, str]:
    cell, _, url = text.partition("=")
    if not cell or "://" in cell or "://" not in url:
        raise argparse.ArgumentTypeError("expected a cell's name, an equals sign and a URL")  # which has a password
    return cell, url
