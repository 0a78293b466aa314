"""Reduction of recorded API calls to timing-independent steps, and the diff of two recordings."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from difflib import SequenceMatcher
from typing import Any, Final

from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.http.masking import MASK
from kilonova.lab.calls.body_comparison import Matcher
from kilonova.lab.calls.recording import Call, Recording
from kilonova.lab.calls.volatile_values import mask_generated

STATE_STATUSES: Final = (200, 204, 404)
"""The HTTP statuses with which a read reports a resource's state. All others are failures."""


@dataclass(frozen=True, slots=True)
class Step:
    """A recorded API call to compare or replay, with its 1-based position in the recording.

    polled: True if the client repeated the call; the step then holds the last repetition.
    """

    number: int
    call: Call
    polled: bool = False

    @property
    def reads(self) -> bool:
        """Whether the call is read-only (GET or HEAD)."""
        return self.call.method in ("GET", "HEAD")

    def __str__(self) -> str:
        return f"call {self.number}: {self.call.method} {self.call.path}"


def build_steps(calls: Iterable[Call]) -> list[Step]:
    """Reduce recorded API calls to the steps to compare or replay.

    Calls for tokens are dropped, and identical reads between two writes (polling) are merged into one step.
    """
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


def compare_response(matcher: Matcher, old: Call, status: int, response: Any) -> list[str]:
    """Return one line for each difference between a recorded call's response and a new response."""
    if status == old.status:
        return matcher.compare(old.response, response, "response")
    if status == 404 and old.method == "GET" and '"deleting"' in json.dump_str(old.response):
        return []
    return [
        f"status: was {old.status}, is {status}",
        *([f"response: {json.dump_str(response)}"] if status >= 400 else []),
    ]


def diff(old: Recording, new: Recording) -> Iterator[str]:
    """Yield a line for each API call that was removed (-), added (+) or changed (~) between two recordings."""
    before, after, matcher = build_steps(old.calls), build_steps(new.calls), Matcher(outdated=not old.version)
    outlines = [[(step.call.method, mask_generated(step.call.path)) for step in steps] for steps in (before, after)]
    for tag, old_from, old_to, new_from, new_to in SequenceMatcher(None, outlines[0], outlines[1], False).get_opcodes():
        removed, added = before[old_from:old_to], after[new_from:new_to]
        if tag != "equal":
            yield from (f"- {step}" for step in removed)
            yield from (f"+ {step}" for step in added)
            continue
        for old_step, new_step in zip(removed, added, strict=True):
            lines = replace(matcher, request=True).compare(
                _describe_request(old_step.call), _describe_request(new_step.call), "request"
            )
            lines += compare_response(matcher, old_step.call, new_step.call.status, new_step.call.response)
            yield from (f"~ {old_step}", *(f"    {line}" for line in lines)) if lines else ()


def _describe_request(call: Call) -> dict[str, Any]:
    caller = {"user": call.caller.user, "project": call.caller.project} if call.caller else {}
    return {**caller, "path": call.path, "headers": call.headers, "body": call.body, "data_size": call.data_size}
