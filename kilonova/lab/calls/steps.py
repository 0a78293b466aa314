"""The steps of a recording, which do not depend on how fast the cloud was, and the differences of two recordings."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from difflib import SequenceMatcher
from typing import Any, Final

from kilonova.core import json
from kilonova.http.masking import MASK
from kilonova.lab.calls.matcher import Matcher
from kilonova.lab.calls.recording import Call, Recording
from kilonova.lab.calls.volatile import blanked

STATE_STATUSES: Final = (200, 204, 404)
"""The statuses with which a read tells the state of an object. Others are failures."""


@dataclass(frozen=True, slots=True)
class Step:
    """A call and its number in the recording, from 1. polled: the client repeated it, and this was the last time."""

    number: int
    call: Call
    polled: bool = False

    @property
    def reads(self) -> bool:
        """Whether the call changes nothing."""
        return self.call.method in ("GET", "HEAD")

    def __str__(self) -> str:
        return f"call {self.number}: {self.call.method} {self.call.path}"


def steps_of(calls: Iterable[Call]) -> list[Step]:
    """Return the calls without logins and other calls about tokens. Equal reads between two writes become one step."""
    steps: list[Step] = []
    places: dict[tuple[Any, ...], int] = {}
    for number, call in enumerate(calls, 1):
        if call.path.startswith("/identity/v3/auth/tokens") or MASK in call.path:
            continue
        step, place = Step(number, call), len(steps)
        if not step.reads:
            places.clear()
        elif call.status in STATE_STATUSES:
            place = places.setdefault((call.method, call.path, call.caller, *call.headers.items()), place)
        if place == len(steps):
            steps.append(step)
        else:
            steps[place] = replace(step, polled=True)
    return steps


def response_differences(matcher: Matcher, old: Call, status: int, response: Any) -> list[str]:
    """Return a line for each difference between the response to a recorded call and another one."""
    if status == old.status:
        return matcher.differences(old.response, response, "response")
    if status == 404 and old.method == "GET" and '"deleting"' in json.dump_str(old.response):
        return []
    return [
        f"status: was {old.status}, is {status}",
        *([f"response: {json.dump_str(response)}"] if status >= 400 else []),
    ]


def diff(old: Recording, new: Recording) -> Iterator[str]:
    """Lines for the steps that only the old recording has (-), only the new one (+), and those that differ (~)."""
    before, after, matcher = steps_of(old.calls), steps_of(new.calls), Matcher()
    outlines = [[(step.call.method, blanked(step.call.path)) for step in steps] for steps in (before, after)]
    for tag, old_from, old_to, new_from, new_to in SequenceMatcher(None, outlines[0], outlines[1], False).get_opcodes():
        removed, added = before[old_from:old_to], after[new_from:new_to]
        if tag != "equal":
            yield from (f"- {step}" for step in removed)
            yield from (f"+ {step}" for step in added)
            continue
        for one, other in zip(removed, added, strict=True):
            lines = replace(matcher, request=True).differences(_request(one.call), _request(other.call), "request")
            lines += response_differences(matcher, one.call, other.call.status, other.call.response)
            yield from (f"~ {one}", *(f"    {line}" for line in lines)) if lines else ()


def _request(call: Call) -> dict[str, Any]:
    caller = {"user": call.caller.user, "project": call.caller.project} if call.caller else {}
    return {**caller, "path": call.path, "headers": call.headers, "body": call.body, "data_size": call.data_size}
