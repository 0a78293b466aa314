"""Comparison of JSON bodies from two runs of the same API calls, mapping old ids and addresses to new ones."""

from __future__ import annotations

from collections import ChainMap, defaultdict
from collections.abc import Iterator
from dataclasses import field, replace
from itertools import zip_longest
from typing import Any, Final

from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.lab.calls.volatile_values import (
    ADDED_FIELDS,
    CORRECTED_VALUES,
    GENERATED,
    VOLATILE_FIELDS,
    VOLATILE_REQUEST_FIELDS,
    is_in_transition,
    mask_generated,
)

_MISSING: Final = object()
_MAX_VALUE_LENGTH: Final = 120  # characters of a value


@dataclass(frozen=True)
class Matcher:
    """A comparer of JSON bodies from an old and a new run of the same API calls.

    Generated ids and addresses differ between the runs, so it learns which ones correspond.

    partners: maps each id or address of the old run to its counterpart in the new run.
    sure: the old ids with a final pairing.
    taken: the new ids with a final pairing.
    lenient: a resource of the new run matches anything while in a transitional state, such as BUILD. For the old run
        this always holds.
    request: the bodies are requests, so the client chose their hosts and addresses.
    outdated: the old run was recorded by 0.1.0, so `CORRECTED_VALUES` apply.

    Pairings of addresses are never final, because clouds reuse addresses. Neither are pairings of list items that look
    alike.
    """

    partners: ChainMap[str, str] = field(default_factory=ChainMap)
    sure: ChainMap[str, bool] = field(default_factory=ChainMap)
    taken: ChainMap[str, bool] = field(default_factory=ChainMap)
    lenient: bool = True
    request: bool = False
    outdated: bool = False

    def translate(self, text: str) -> str:
        """Return the text with each id and address from recorded API calls replaced by its value in the new run."""
        return GENERATED.sub(lambda match: self.partners.get(match[0], match[0]), text)

    def pair(self, old: str, new: str) -> bool:
        """Record that two ids, from an old and a new run of the same API calls, name the same resource.

        Returns False if either id is already paired with a different one.
        """
        if old in self.sure or new in self.taken:
            return self.partners.get(old) == new
        self.partners[old], self.sure[old], self.taken[new] = new, True, True
        return True

    def compare(self, old: Any, new: Any, where: str) -> list[str]:
        """Return one line for each difference between the JSON bodies of two runs of the same API call.

        where: the location to name in these lines. Newly found pairs of corresponding ids are stored only if there is
        no difference.
        """
        trial = self._fork()
        lines = list(trial._compare_values(old, new, where))
        if not lines:
            self._merge(trial, sure=True)
        return lines

    def _fork(self) -> Matcher:
        return replace(
            self, partners=self.partners.new_child(), sure=self.sure.new_child(), taken=self.taken.new_child()
        )

    def _merge(self, trial: Matcher, *, sure: bool) -> None:
        self.partners.update(trial.partners.maps[0])
        if sure:
            self.sure.update(trial.sure.maps[0])
            self.taken.update(trial.taken.maps[0])

    def _compare_values(self, old: Any, new: Any, where: str) -> Iterator[str]:
        if isinstance(old, dict) and isinstance(new, dict):
            yield from self._compare_objects(old, new, where)
        elif isinstance(old, list) and isinstance(new, list):
            yield from self._compare_lists(old, new, where)
        elif not (self._match_text(old, new) if isinstance(old, str) and isinstance(new, str) else old == new):
            yield f"{where}: was {_format_value(old)}, is {_format_value(new)}"

    def _match_text(self, old: str, new: str) -> bool:
        if mask_generated(old) != mask_generated(new):
            return False
        for before, after in zip(GENERATED.finditer(old), GENERATED.finditer(new), strict=False):
            if before.lastgroup == "id" and not self.pair(before[0], after[0]):
                return False
            if before.lastgroup == "address":
                if self.request and after[0] not in (before[0], self.translate(before[0])):
                    return False
                self.partners[before[0]] = after[0]
        return True

    def _compare_objects(self, old: dict[str, Any], new: dict[str, Any], where: str) -> Iterator[str]:
        if old and all(map(GENERATED.fullmatch, old)):  # objects by their ids, as Placement has them
            yield from self._compare_lists(_to_entries(old), _to_entries(new), where)
            return
        transitional = not self.request and (is_in_transition(old) or (self.lenient and is_in_transition(new)))
        for key in ("id", "name") if transitional else old | new:
            before, after = old.get(key, _MISSING), new.get(key, _MISSING)
            if key == "id" and isinstance(before, int) and isinstance(after, int):
                collection = where.rpartition(".")[2].partition("[")[0].removesuffix("s")
                self.partners[f"{collection}s/{before}"] = f"{collection}s/{after}"  # as paths have it
            elif not self.request and self._is_change_of_release(key, before, after):
                continue
            elif key not in (VOLATILE_REQUEST_FIELDS if self.request else VOLATILE_FIELDS):
                yield from self._compare_values(before, after, f"{where}.{key}")

    def _is_change_of_release(self, key: str, before: Any, after: Any) -> bool:
        if self.outdated and key in CORRECTED_VALUES:
            return bool((None if after is _MISSING else after) == CORRECTED_VALUES[key])
        return before is _MISSING and key in ADDED_FIELDS

    def _compare_lists(self, old: list[Any], new: list[Any], where: str) -> Iterator[str]:
        """Yield the differences between two lists, ignoring order, because many lists are sorted by id."""
        named: dict[str, dict[int, Any]] = defaultdict(dict)
        for index, item in enumerate(new):
            named[_get_item_name(item)][index] = item
        unmatched = dict(enumerate(new))
        lost = [item for item in old if not self._match_item(item, named[_get_item_name(item)], unmatched, where)]
        lost = [item for item in lost if not is_in_transition(item)]
        added = [item for item in unmatched.values() if not (self.lenient and is_in_transition(item))]
        for name in dict.fromkeys(map(_get_item_name, lost + added)):
            sides = ([item for item in side if _get_item_name(item) == name] for side in (lost, added))
            for before, after in zip_longest(*sides, fillvalue=_MISSING):
                yield from self._compare_values(before, after, f"{where}[{name}]")

    def _match_item(self, item: Any, candidates: dict[int, Any], unmatched: dict[int, Any], where: str) -> bool:
        """Find a candidate that matches the item and remove it from `unmatched`. Return False if there is none."""
        trials = ((index, self._fork()) for index in candidates)
        equal = {
            index: trial for index, trial in trials if not any(trial._compare_values(item, candidates[index], where))
        }
        for index, trial in equal.items():
            if index in unmatched:
                del unmatched[index]
                self._merge(trial, sure=len(equal) == 1)
                return True
        return False


def _to_entries(by_id: dict[str, Any]) -> list[Any]:
    return [{"key": key, "value": value} for key, value in by_id.items()]


def _get_item_name(item: Any) -> str:
    return mask_generated(str(item.get("name") or "")) if isinstance(item, dict) else ""


def _format_value(value: Any) -> str:
    text = "missing" if value is _MISSING else json.dump_str(value)
    return text if len(text) <= _MAX_VALUE_LENGTH else f"{text[:_MAX_VALUE_LENGTH]}…"
