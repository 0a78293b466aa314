"""Checks that this control plane works with the agents of the last two releases. `make release` runs it.

It compares the messages with those recorded for each supported release. See docs/contributing/howto/release.md.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import kilonova
from kilonova.bus import agent_features
from kilonova.core import releases
from tools.interfaces.describe import Facts, messages
from tools.released import RELEASES, get_version, release_names

_FIRST_SUPPORTED: Final = "0.2.0"
_SUPPORTED_SERIES: Final = 2


@dataclass(frozen=True, slots=True)
class Change:
    """A difference between two formats of a message. problem: why it is incompatible; empty for an addition."""

    part: str
    problem: str = ""


def get_required_release(version: str, released: Sequence[str]) -> str:
    """Return the oldest release whose agents `version` must support. Patch releases do not count as the last two."""
    series = {releases.parse(release)[:2] for release in released if not releases.is_older(release, _FIRST_SUPPORTED)}
    earlier = sorted(one for one in series if one < releases.parse(version)[:2])[-_SUPPORTED_SERIES:]
    return "{}.{}.0".format(*earlier[0]) if earlier else _FIRST_SUPPORTED


def find_problems(records: Mapping[str, Mapping[str, Facts]], current: Mapping[str, Facts]) -> list[str]:
    """Return a sentence for each violation. records: the messages of each release, by its version."""
    version, oldest = kilonova.__version__, releases.OLDEST_AGENT_RELEASE
    problems = [
        f"The feature {feature.name!r} needs release {feature.release}, but `kilonova.__version__` is {version}."
        for feature in agent_features.FEATURES
        if releases.is_older(version, feature.release)
    ]
    if releases.is_older(required := get_required_release(version, list(records)), oldest):
        problems.append(f"Version {version} must work with agents of {required}, but OLDEST_AGENT_RELEASE is {oldest}.")
    for release, recorded in records.items():
        if not releases.is_older(release, oldest):
            problems += dict.fromkeys(_compare_release(release, recorded, current))
    return problems


def _compare_release(release: str, recorded: Mapping[str, Facts], current: Mapping[str, Facts]) -> Iterator[str]:
    newer = (feature for feature in agent_features.FEATURES if releases.is_older(release, feature.release))
    refused = {part for feature in newer for part in feature.parts}
    for name in recorded.keys() - current.keys():
        yield f"The method {name} of {release} is gone."
    for name, now in current.items():
        before = recorded.get(name)
        if before is not None and (before["topic"], before["kind"]) != (now["topic"], now["kind"]):
            yield f"The method {name} has another topic or kind than in {release}."
        for side in ("request", "reply"):
            can_refuse = (now["topic"], side) == ("agent", "request") or (before is None and now["topic"] == "agent")
            for change in _compare(before[side], now[side], name) if before else [Change(name)]:
                is_declared = change.part in agent_features.OPTIONAL or (can_refuse and change.part in refused)
                if change.problem:
                    yield f"{change.part} {change.problem} since {release}."
                elif now["topic"] != "scheduler" and not is_declared:
                    table = "FEATURES or OPTIONAL" if can_refuse else "OPTIONAL"
                    yield f"Release {release} lacks {change.part}: add it to {table} in kilonova/bus/agent_features.py."


def _compare(before: Any, now: Any, part: str) -> Iterator[Change]:
    """Yield the differences between two results of `describe.wire_format`. part: the field that has this format."""
    if before == now:
        return
    if isinstance(before, str) or isinstance(now, str) or before.keys() != now.keys():
        yield Change(part, "has changed its type")
    elif "fields" in now:
        yield from _compare_fields(before["fields"], now["fields"], now["struct"])
    elif "values" in now:
        yield from (Change(f"{part}={value}", "is gone") for value in before["values"] if value not in now["values"])
        yield from (Change(f"{part}={value}") for value in now["values"] if value not in before["values"])
    elif (before["of"], len(before["parts"])) != (now["of"], len(now["parts"])):
        yield Change(part, "has changed its type")
    else:
        for old, new in zip(before["parts"], now["parts"], strict=True):
            yield from _compare(old, new, part)


def _compare_fields(before: Facts, now: Facts, struct: str) -> Iterator[Change]:
    yield from (Change(f"{struct}.{name}", "is gone") for name in before if name not in now)
    for name, (kind, *default) in now.items():
        part = f"{struct}.{name}"
        if name not in before:
            yield Change(part, "" if default else "is new and has no default")
            continue
        old_kind, *old_default = before[name]
        yield from _compare(old_kind, kind, part)
        # Senders omit defaults. That of a struct follows from the defaults of its fields.
        if len(default) != len(old_default) or (default != old_default and "fields" not in kind):
            yield Change(part, "has changed its default")


def check() -> list[str]:
    """Return the problems of the working tree."""
    paths = {get_version(name): RELEASES / name / "interfaces.json" for name in release_names()}
    records = {release: json.loads(path.read_text()).get("messages", {}) for release, path in paths.items()}
    return find_problems(records, dict(messages()))


if __name__ == "__main__":
    sys.exit("\n".join(check()) or None)
