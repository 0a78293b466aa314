"""CPU sets as bit masks (bit n is CPU n), and their text form in options and extra specs: `0-3,^1,8`.

A mask takes 32 bytes, a Python set of 64 numbers some four thousand; the scheduler keeps several per host.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from kilonova.core.errors import Invalid

MOST: Final = 4096
"""CPU numbers must be below this: `0-999999999` would fill the memory."""

_PART = re.compile(r"\s*(\^?)\s*([0-9]{1,6})\s*(?:-\s*([0-9]{1,6})\s*)?")


class CpuSetInvalid(Invalid):
    """The text is not a CPU set."""

    code, message = "cpu_set_invalid", "{text!r} is not a set of CPUs: {why}."


def of(numbers: Iterable[int]) -> int:
    """Return the mask of these CPU numbers."""
    mask = 0
    for number in numbers:
        mask |= 1 << number
    return mask


def first(count: int) -> int:
    """Return the mask of the first CPUs, 0 to count - 1. Raises CpuSetInvalid if there are more than MOST."""
    if count > MOST:
        raise CpuSetInvalid(text=f"0-{count - 1}", why=f"{count - 1} is above {MOST - 1}")
    return (1 << count) - 1


def members(mask: int) -> list[int]:
    """Return the CPU numbers of a mask, ascending."""
    found = []
    while mask:
        lowest = mask & -mask
        found.append(lowest.bit_length() - 1)
        mask ^= lowest
    return found


def parse(text: str, *, every: int = 0) -> int:
    """Return the mask of a CPU set like `0-3,^1,8`, where `^` excludes CPUs. CpuSetInvalid.

    every: all CPUs; a list of exclusions only means all CPUs but these.
    """
    named = excluded = 0
    only_exclusions = True
    for part in text.split(","):
        match = _PART.fullmatch(part)
        if match is None:
            raise CpuSetInvalid(text=text, why=f"{part.strip()!r} is neither a number nor a range")
        first, last = int(match[2]), int(match[3] or match[2])
        if first > last:
            raise CpuSetInvalid(text=text, why=f"{part.strip()!r} ends before it begins")
        if last >= MOST:
            raise CpuSetInvalid(text=text, why=f"{last} is above {MOST - 1}")
        mask = ((1 << (last - first + 1)) - 1) << first
        if match[1]:
            excluded |= mask
        else:
            named, only_exclusions = named | mask, False
    return (every if only_exclusions else named) & ~excluded


def text(mask: int) -> str:
    """Return the shortest text of a mask, like `0-3,8`; empty for an empty mask."""
    parts: list[str] = []
    numbers = members(mask)
    start = 0
    for index, number in enumerate(numbers):
        if index + 1 < len(numbers) and numbers[index + 1] == number + 1:
            continue
        first = numbers[start]
        parts.append(str(first) if first == number else f"{first}-{number}")
        start = index + 1
    return ",".join(parts)
