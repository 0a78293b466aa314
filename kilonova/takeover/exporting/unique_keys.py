"""Resolves the keys that differ in Kilonova, and are equal where letter case, accents and trailing spaces are not."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import count
from typing import Final

from kilonova.core.data_classes import dataclass
from kilonova.takeover.exporting.column_limits import TextLimits
from kilonova.takeover.rows import Row

RENAMED: Final = "A name gets a number, because the database takes it for another one."
MERGED: Final = "An entry is left out, because the database takes it for another one."

FetchKeys = Callable[[str, Collection[str]], Mapping[str, str]]
"""Returns the sort keys of texts in a column."""


@dataclass(frozen=True, slots=True)
class UniqueKey:
    """A column whose values are unique among the rows with the same values in `scope`.

    rename: a row whose value is taken gets another. Otherwise it is left out.
    is_identifier: programs look the value up, so its usual spelling is preferred to that of the oldest row.
    """

    column: str
    scope: tuple[str, ...] = ()
    rename: bool = False
    is_identifier: bool = False


KEYS: Final[Mapping[str, tuple[UniqueKey, ...]]] = {
    "aggregates": (UniqueKey("name", rename=True),),
    "aggregate_metadata": (UniqueKey("key", ("aggregate_id",), rename=True, is_identifier=True),),
    "flavors": (UniqueKey("flavorid", rename=True), UniqueKey("name", rename=True)),
    "flavor_extra_specs": (UniqueKey("key", ("flavor_id",), rename=True, is_identifier=True),),
    "flavor_projects": (UniqueKey("project_id", ("flavor_id",), is_identifier=True),),
    "key_pairs": (UniqueKey("name", ("user_id",), rename=True),),
    "project_user_quotas": (UniqueKey("user_id", ("project_id", "resource"), is_identifier=True),),
    "quota_classes": (UniqueKey("class_name", ("resource",), is_identifier=True),),
    "quotas": (UniqueKey("project_id", ("resource",), is_identifier=True),),
    "resource_providers": (UniqueKey("name", rename=True),),
    "share_mapping": (UniqueKey("tag", ("instance_uuid",), rename=True),),
    "tags": (UniqueKey("tag", ("resource_id",)),),
    "virtual_interfaces": (UniqueKey("address"),),  # a port that Neutron has given to another server
}


class KeyResolver:
    """Resolves one unique key of a table. Rows with the same values in its scope must come in one call."""

    def __init__(self, key: UniqueKey, limits: Mapping[str, TextLimits], fetch_keys: FetchKeys) -> None:
        self._key, self._limits, self._fetch_keys = key, limits, fetch_keys
        self._taken: set[tuple[object, ...]] = set()

    def resolve(self, rows: Sequence[Row], originals: Sequence[Row]) -> Iterator[tuple[int, str | None]]:
        """Yield the index of each row whose value is taken, with its new value or None to leave it out.

        originals: the rows before their texts were fitted. A value that was not changed for that has precedence.
        """
        column = self._key.column
        if self._key.scope:
            self._taken.clear()
        keys = list(zip(*(self._list_keys(name, rows) for name in (*self._key.scope, column)), strict=True))
        ranks = [
            (row[column] != original[column], self._key.is_identifier and not _is_usual(row[column]))
            for row, original in zip(rows, originals, strict=True)
        ]
        displaced = []
        for index in sorted(range(len(rows)), key=ranks.__getitem__):
            if keys[index] in self._taken:
                displaced.append(index)
            self._taken.add(keys[index])
        for index in sorted(displaced):
            yield index, self._take_free_name(rows[index][column], keys[index][:-1]) if self._key.rename else None

    def _list_keys(self, column: str, rows: Sequence[Row]) -> list[object]:
        values = [row[column] for row in rows]
        keys = self._fetch_keys(column, {value for value in values if isinstance(value, str)})
        return [keys.get(value, value) for value in values]

    def _take_free_name(self, name: str, scope: tuple[object, ...]) -> str:
        column, numbers = self._key.column, count(2)
        while True:
            suffix, length = f"-{next(numbers)}", self._limits[column].characters
            candidate = name[: length and length - len(suffix)] + suffix
            if (key := (*scope, self._fetch_keys(column, [candidate])[candidate])) not in self._taken:
                self._taken.add(key)
                return candidate


def _is_usual(identifier: str) -> bool:
    namespace = identifier.partition(":")[0]
    is_lower = identifier.islower() or (namespace != identifier and namespace.startswith(("trait", "resources")))
    return identifier.isascii() and identifier == identifier.strip() and is_lower
