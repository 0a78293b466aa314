"""Value types of extra specs and image properties, which validate a value and convert it for domain XML."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import field
from typing import Any

from kilonova.core.data_classes import dataclass
from kilonova.core.image_properties import is_true


@dataclass(frozen=True, slots=True)
class Values:
    """The valid values of an extra spec or image property.

    `parse` returns the value for the domain XML, or None to omit it. It raises ValueError or KeyError for an invalid
    value.
    """

    description: str
    parse: Callable[[str], Any]
    choices: Mapping[str, Any] = field(default_factory=dict)


def one_of(*same: str, **renamed: Any) -> Values:
    """Return a value type for an extra spec or image property that accepts a fixed set of values.

    same: the values that libvirt gets unchanged.
    renamed: maps the remaining values to libvirt's names.
    """
    choices = {word: word for word in same} | renamed
    return Values(", ".join(choices), lambda text: choices[text.lower()], choices)


def flag(true: Any = True, false: Any = False) -> Values:
    """Return a value type for a boolean extra spec or image property.

    true, false: the texts to write into the domain XML for each case.
    """
    return Values("true, false", lambda text: true if is_true(text) else false, {"true": true, "false": false})


def number(least: int = 0, most: int | None = None) -> Values:
    """Return an integer type with inclusive bounds."""

    def parse(text: str) -> int:
        value = int(text)
        if value < least or (most is not None and value > most):
            raise ValueError(text)
        return value

    return Values(f"{least} or more" if most is None else f"{least} to {most}", parse)


def matching(pattern: str, description: str) -> Values:
    """Return a string type whose values must match a regular expression."""

    def parse(text: str) -> str:
        if not re.fullmatch(pattern, text):
            raise ValueError(text)
        return text

    return Values(description, parse)
