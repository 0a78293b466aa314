"""A read-only view of a loaded configuration with some option values overridden.

The clouds of one process share one configuration, because loading it takes longer than assembling a cloud.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


class Overlay:
    """A view of an oslo.config object that overrides some values and is read in the same way.

    below: the underlying configuration.
    values: overrides by `"group.name"` or `"name"`; they are not validated.
    """

    def __init__(self, below: Any, values: Mapping[str, Any]) -> None:
        self._base = below
        self._values: dict[str, Any] = {}
        groups: dict[str, dict[str, Any]] = {}
        for key, value in values.items():
            group, _, name = key.rpartition(".")
            (groups.setdefault(group, {}) if group else self._values)[name] = value
        self._values |= {group: Overlay(below[group], options) for group, options in groups.items()}

    def __getattr__(self, name: str) -> Any:
        return self._values[name] if name in self._values else getattr(self._base, name)

    def __getitem__(self, name: str) -> Any:
        return getattr(self, name)

    def __contains__(self, name: str) -> bool:
        return name in self._values or name in self._base
