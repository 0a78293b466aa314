"""CPU sets as bit masks (bit n is CPU n), and their text form in options and extra specs: `0-3,^1,8`.

Masks save memory, as the scheduler keeps several per host: 64 CPUs take 32 bytes as a mask, and about 4,000 as a Python
set.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from kilonova.core.errors import Invalid

MAX_CPUS: Final = 4096
"""CPU numbers must be below this: `0-999999999` would fill the memory."""

_PART = re.compile(r"\s*(\^?)\s*([0-9]{1,6})\s*(?:-\s*([0-9]{1,6})\s*)?")


class CpuSetInvalid(Invalid):
    """The text is not a CPU set."""

    code, message = "cpu_set_invalid", "{text!r} is not a set of CPUs: {why}."


def to_mask(numbers: Iterable[int]) -> int:
    """Return the bit mask of the given CPU numbers."""
    mask = 0
    for number in numbers:
        mask |= 1 << number
    return mask


def range_mask(count: int) -> int:
    """Return the mask of CPUs 0 to count - 1. Raises CpuSetInvalid if `count` exceeds MAX_CPUS."""
    if count > MAX_CPUS:
        raise CpuSetInvalid(text=f"0-{count - 1}", why=f"{count - 1} is above {MAX_CPUS - 1}")
    return (1 << count) - 1


def list_cpus(mask: int) -> list[int]:
    """Return the CPU numbers of a mask, ascending."""
    numbers = []
    while mask:
        lowest = mask & -mask
        numbers.append(lowest.bit_length() - 1)
        mask ^= lowest
    return numbers


def parse(text: str, *, all_cpus: int = 0) -> int:
    """Parse a CPU set like `0-3,^1,8`, where `^` excludes CPUs, into a mask. Raises CpuSetInvalid if malformed.

    all_cpus: the mask of all CPUs. If the text has only exclusions, they are subtracted from this mask.
    """
    included = excluded = 0
    only_exclusions = True
    for part in text.split(","):
        match = _PART.fullmatch(part)
        if match is None:
            raise CpuSetInvalid(text=text, why=f"{part.strip()!r} is neither a number nor a range")
        first, last = int(match[2]), int(match[3] or match[2])
        if first > last:
            raise CpuSetInvalid(text=text, why=f"{part.strip()!r} ends before it begins")
        if last >= MAX_CPUS:
            raise CpuSetInvalid(text=text, why=f"{last} is above {MAX_CPUS - 1}")
        mask = ((1 << (last - first + 1)) - 1) << first
        if match[1]:
            excluded |= mask
        else:
            included, only_exclusions = included | mask, False
    return (all_cpus if only_exclusions else included) & ~excluded


def parse_option(text: str, all_cpus: int) -> int:
    """Parse an option's set of host CPUs as `parse` does, but skip the empty parts that templates leave."""
    return parse(",".join(part for part in text.split(",") if part.strip()), all_cpus=all_cpus)


def format_mask(mask: int) -> str:
    """Format a CPU mask as ranges, like `0-3,8`; an empty mask gives an empty string."""
    parts: list[str] = []
    numbers = list_cpus(mask)
    start = 0
    for index, number in enumerate(numbers):
        if index + 1 < len(numbers) and numbers[index + 1] == number + 1:
            continue
        first = numbers[start]
        parts.append(str(first) if first == number else f"{first}-{number}")
        start = index + 1
    return ",".join(parts)
