"""The option `[DEFAULT] reserved_huge_pages`, which keeps pages of a host's NUMA cells from guests."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable, Mapping, Sequence
from difflib import get_close_matches
from fractions import Fraction
from typing import Final

from kilonova.conf.errors import ConfigError
from kilonova.core.data_classes import dataclass
from kilonova.virt.host import CellFacts

LOG = logging.getLogger(__name__)

_KEYS: Final = ("node", "size", "count")
_NUMBER: Final = re.compile(r"\+?[0-9]{1,18}")
_SIZE: Final = re.compile(r"\+?(?P<number>[0-9]{0,18}\.?[0-9]{1,18})(?:(?P<prefix>[KMGT])i?)?(?P<unit>B|b|bit)")


@dataclass(frozen=True, slots=True)
class ReservedPages:
    """One entry of the option. text: the entry as it is written, for messages."""

    node: int
    size_kb: int
    count: int
    text: str = ""


def parse_entries(rows: Iterable[Mapping[str, str]]) -> tuple[ReservedPages, ...]:
    """Parse the option's values. Of several for one node and size, the last applies, as in Nova. Raises ConfigError."""
    entries: dict[tuple[int, int], ReservedPages] = {}
    for row in filter(None, rows):
        text = ",".join(f"{key}:{value}" for key, value in row.items())
        try:
            _check_keys(row, text)
            node, count = _parse_number(row, "node"), _parse_number(row, "count")
            entry = ReservedPages(node, _parse_size(row["size"]), count, text)
        except ValueError as error:
            raise ConfigError(f"[DEFAULT] reserved_huge_pages {text} cannot be used: {error}.") from None
        if earlier := entries.get((entry.node, entry.size_kb)):
            _warn(earlier.text, "has no effect: a later entry has the same node and size")
        entries[entry.node, entry.size_kb] = entry
    return tuple(entries.values())


def count_pages(entries: Iterable[ReservedPages], node: int, size_kb: int) -> int:
    """Return the number of reserved pages of one size in a NUMA cell."""
    return sum(entry.count for entry in entries if (entry.node, entry.size_kb) == (node, size_kb))


def warn_about_missing_pages(entries: Iterable[ReservedPages], cells: Sequence[CellFacts]) -> None:
    """Warn about the entries that name pages which a host does not have."""
    pages = {cell.id: dict(cell.pages) for cell in cells}
    for entry in entries:
        if entry.node not in pages:
            _warn(entry.text, f"has no effect: the host has no NUMA cell {entry.node}")
        elif (total := pages[entry.node].get(entry.size_kb)) is None:
            _warn(entry.text, f"has no effect: the NUMA cell has no pages of {entry.size_kb} KiB")
        elif total < entry.count:
            _warn(entry.text, f"reserves more pages than the {total} of the NUMA cell")


def _check_keys(row: Mapping[str, str], text: str) -> None:
    missing, unknown = [key for key in _KEYS if key not in row], [key for key in row if key not in _KEYS]
    for key in unknown:
        if similar := get_close_matches(key.lower(), missing, 1):
            raise ValueError(f"{key} is unknown (did you mean {similar[0]}?)")
    if missing:
        raise ValueError(f"it lacks {' and '.join(missing)}")
    for key in unknown:
        _warn(text, f"has the unknown key {key}, which has no effect")


def _parse_number(row: Mapping[str, str], key: str) -> int:
    if not _NUMBER.fullmatch(row[key]):
        raise ValueError(f"{key} is not a whole number of 0 or more")
    return int(row[key])


def _parse_size(text: str) -> int:
    """Return a size in KiB. All prefixes are powers of 1024, and `b` means bits."""
    size = Fraction(int(text) if _NUMBER.fullmatch(text) else 0)
    if match := _SIZE.fullmatch(text):
        factor = 1024 ** " KMGT".index(match["prefix"] or " ")
        size = Fraction(match["number"]) * factor / (1024 if match["unit"] == "B" else 8 * 1024)
    if not size or size.denominator != 1:
        raise ValueError("size is neither a number of KiB nor a size such as 2MB or 1GB")
    return int(size)


def _warn(text: str, problem: str) -> None:
    LOG.warning("[DEFAULT] reserved_huge_pages %s %s", text, problem)
