"""Finds backward-incompatible changes to the interfaces of a release. Additions are compatible."""

from __future__ import annotations

import importlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from tools.interfaces.describe import Facts, python_entries

Description = Mapping[str, Facts]
_MISSING = object()


def describe_imported(paths: Iterable[str]) -> dict[str, Facts]:
    """Import the released `module:name` paths from the current code, following aliases, and describe them."""
    found: dict[str, Facts] = {}
    for path in paths:
        if "." not in path.partition(":")[2] and (value := _imported(path)) is not _MISSING:
            found.update(python_entries(path, value))
    return found


def find_breaks(released: Description, current: Description) -> list[str]:
    """Return one sentence for each interface of a release that was removed or changed incompatibly."""
    return [f"{name} {problem}" for name, old in released.items() for problem in _problems(name, old, current)]


def _problems(name: str, old: Facts, current: Description) -> Iterator[str]:
    if name not in current:
        yield "is gone"
        return
    new = current[name]
    for fact, is_compatible in _RULES.items():
        before, now = old.get(fact), new.get(fact)
        if before != now and not is_compatible(before, now):
            yield f"changed its {fact} from {before} to {now}"
    for base in old.get("caught_as", ()):
        error, parent = _imported(name), _imported(base)
        if not (isinstance(error, type) and isinstance(parent, type) and issubclass(error, parent)):
            yield f"is no longer a subclass of {base}"


def _imported(path: str) -> Any:
    module, _, name = path.partition(":")
    with suppress(ModuleNotFoundError):
        return getattr(importlib.import_module(module), name, _MISSING)
    return _MISSING


class _Signature(NamedTuple):
    """A parsed function signature.

    positional, keywords: the parameters that can be passed by position and by keyword.
    defaults: by name, "" if required.
    rest: contains `*` and `**` if the function has such parameters.
    """

    positional: list[str]
    keywords: set[str]
    defaults: dict[str, str]
    rest: set[str]


def _parse(words: list[str]) -> _Signature:
    found, starred = _Signature([], set(), {}, set()), False
    for word in words:
        name, _, default = word.partition("=")
        if word == "/":
            found.keywords.clear()
        elif word.startswith("*"):
            starred = True
            found.rest.update([] if word == "*" else ["**" if word.startswith("**") else "*"])
        else:
            found.positional.extend([] if starred else [name])
            found.keywords.add(name)
            found.defaults[name] = default
    return found


def _accepts_old_calls(before: list[str] | None, now: list[str] | None) -> bool:
    """Return whether every call valid for the old signature binds the same values to the same parameters now."""
    if before is None or now is None:
        return before is None
    old, new = _parse(before), _parse(now)
    if len(new.positional) < len(old.positional) or not (old.keywords <= new.keywords and old.rest <= new.rest):
        return False
    successors = {name: name for name in old.keywords} | dict(zip(old.positional, new.positional, strict=False))
    renamed = {name for name, successor in successors.items() if name != successor}
    return (
        all(name not in new.positional for name in old.keywords & renamed)
        and all(default in ("", new.defaults[successors[name]]) for name, default in old.defaults.items())
        and all(new.defaults[name] and new.defaults[successors[name]] for name in old.keywords & renamed)
        and all(default for name, default in new.defaults.items() if name not in successors.values())
    )


def _covers(before: list[Any], now: list[Any]) -> bool:
    """Return whether the current microversion ranges include all earlier ones. Ranges are sorted and inclusive."""
    merged: list[list[Any]] = []
    for first, last in now:
        if merged and first <= merged[-1][1] + 1:
            merged[-1][1] = max(last, merged[-1][1])
        else:
            merged.append([first, last])
    return all(any(start <= first and last <= end for start, end in merged) for first, last in before)


def _keeps_steps(before: dict[str, int], now: dict[str, int]) -> bool:
    """Return whether each released step of a workflow still has a position, in the same order."""
    if not before.keys() <= now.keys():
        return False
    positions = [now[name] for name in sorted(before, key=before.__getitem__)]
    return positions == sorted(positions)


def _never(_before: Any, _now: Any) -> bool:
    return False


_RULES: dict[str, Callable[[Any, Any], bool]] = {
    "parameters": _accepts_old_calls,
    "protocol": _never,  # others implement it, so a new method or parameter breaks them too
    "value": _never,
    "values": lambda before, now: (before, now) in ((1, "?"), (1, "+"), (1, "*"), ("?", "*"), ("+", "*")),
    "choices": lambda before, now: now is None or (before is not None and set(before) <= set(now)),
    "required": lambda before, now: set(now or ()) <= set(before or ()),
    "type": _never,
    "min": lambda before, now: now is None or (before is not None and now <= before),
    "max": lambda before, now: now is None or (before is not None and now >= before),
    "versions": _covers,
    "steps": _keeps_steps,
}
"""For each fact of an entry, whether a change from one value to another is compatible."""
