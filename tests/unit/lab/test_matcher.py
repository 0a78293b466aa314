"""The matcher ignores generated values when it compares the API calls of two runs."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.lab.calls.body_comparison import Matcher

A, B, X, Y = (letter * 32 for letter in "abcd")


@pytest.mark.parametrize(
    ("old", "new", "equal"),
    [
        ({"id": A, "link": f"/{A}"}, {"id": X, "link": f"/{X}"}, True),
        ({"id": A, "link": f"/{A}"}, {"id": X, "link": f"/{Y}"}, False),
        ({"id": A, "other": B}, {"id": X, "other": X}, False),
        ({"all": [A, B], "one": A}, {"all": [Y, X], "one": X}, True),
        ([{"name": "a"}, {"name": "b"}], [{"name": "b"}, {"name": "a"}], True),
        ([1, 1], [1], False),
        ({"key": None}, {}, False),
        ("10.0.0.3 fa:16:3e:00:00:01 2026-01-01T10:00:00Z", "10.0.0.14 fa:16:3e:0a:00:02 2027-01-01T11:00:00Z", True),
        ("10.0.0.16/28", "10.0.1.16/28", False),
        ({"status": "BUILD"}, {"status": "ACTIVE"}, True),
        ({"status": "ACTIVE"}, {"status": "BUILD"}, False),
        ({A: {"VCPU": 1}}, {X: {"VCPU": 1}}, True),
        ({A: {"VCPU": 1}}, {X: {"VCPU": 2}}, False),
    ],
)
def test_only_what_a_cloud_does_not_generate_counts(old: Any, new: Any, equal: bool) -> None:
    assert (not Matcher(lenient=False).compare(old, new, "response")) == equal


def test_a_request_may_differ_in_an_address_only_if_the_cloud_gave_it() -> None:
    responses = Matcher()
    requests = Matcher(responses.partners, request=True)
    assert requests.compare("10.0.0.3", "10.0.0.4", "request")
    assert not responses.compare("10.0.0.3", "10.0.0.4", "response")
    assert not requests.compare("10.0.0.3", "10.0.0.4", "request")


def test_a_corrected_value_is_accepted_only_for_an_outdated_recording() -> None:
    old = {"OS-DCF:diskConfig": "AUTO", "security_groups": [{"name": "default"}]}
    new = {"OS-DCF:diskConfig": "MANUAL"}
    assert Matcher(outdated=True).compare(old, new, "response") == []
    assert len(Matcher().compare(old, new, "response")) == 2
    assert len(Matcher(outdated=True, request=True).compare(old, new, "request")) == 2
    assert len(Matcher(outdated=True).compare(new | {"security_groups": []}, old, "response")) == 2
