"""The control plane works with the agents of the last two releases, and the check of that can fail."""

from typing import Literal

import msgspec
import pytest

import kilonova
from kilonova.bus import agent_features
from kilonova.bus.agent_features import AgentFeature
from kilonova.bus.calls import CALLS
from kilonova.compute.servers.actions import ROWS
from kilonova.core import releases
from tools.interfaces import agents
from tools.interfaces.describe import wire_format


def test_the_messages_suit_the_agents_of_every_supported_release():
    assert agents.check() == [], "see docs/contributing/howto/release.md#agents-of-earlier-releases"


def test_the_features_name_methods_and_actions_that_exist():
    assert {part for row in agent_features.FEATURES for part in row.parts if "." not in part} <= CALLS.keys()
    assert {action for row in agent_features.FEATURES for action in row.actions} <= ROWS.keys()


@pytest.mark.parametrize(
    ("version", "released", "required"),
    [
        ("0.3.0", "0.1.0 0.2.0", "0.2.0"),
        ("0.4.0", "0.1.0 0.2.0 0.3.0", "0.2.0"),
        ("0.5.0", "0.2.0 0.3.0 0.3.1 0.4.0 0.4.1 0.4.2", "0.3.0"),
        ("0.5.1", "0.2.0 0.3.0 0.4.0 0.5.0", "0.3.0"),
        ("1.0.0", "0.8.0 0.9.0 0.10.0", "0.9.0"),
    ],
)
def test_the_last_two_releases_are_required(version, released, required):
    assert agents.get_required_release(version, released.split()) == required


def method(*fields, topic="agent", side="request"):
    inner = msgspec.defstruct("Inner", fields)
    message = wire_format(msgspec.inspect.type_info(msgspec.defstruct("Outer", [("items", tuple[inner, ...] | None)])))
    return {"m": {"topic": topic, "kind": "call", "request": "None", "reply": "None", side: message}}


@pytest.fixture
def find_problems(monkeypatch):
    def find(before, now, *features, optional=(), oldest="0.2.0"):
        monkeypatch.setattr(kilonova, "__version__", "0.4.0")
        monkeypatch.setattr(releases, "OLDEST_AGENT_RELEASE", oldest)
        monkeypatch.setattr(agent_features, "FEATURES", features)
        monkeypatch.setattr(agent_features, "OPTIONAL", optional)
        return " ".join(agents.find_problems({"0.1.0": {}, "0.2.0": before, "0.3.0": now}, now))

    return find


@pytest.mark.parametrize(
    ("before", "now", "problem"),
    [
        (method(("a", int)), {}, "The method m of 0.2.0 is gone"),
        (method(("a", int)), method(("a", int), topic="conductor"), "another topic"),
        (method(("a", int)), method(), "Inner.a is gone"),
        (method(("a", int)), method(("a", str)), "Inner.a has changed its type"),
        (method(("a", int)), method(("a", int | None)), "Inner.a has changed its type"),
        (method(("a", int)), method(("a", int, 1)), "Inner.a has changed its default"),
        (method(("a", int, 1)), method(("a", int, 2)), "Inner.a has changed its default"),
        (method(), method(("a", int)), "Inner.a is new and has no default"),
        (method(topic="scheduler"), method(("a", int), topic="scheduler"), "Inner.a is new and has no default"),
        (method(("a", Literal["x", "y"])), method(("a", Literal["x"])), "Inner.a=y is gone"),
    ],
)
def test_no_table_excuses_an_incompatible_change(find_problems, before, now, problem):
    assert problem in find_problems(before, now, optional=("m", "Inner.a", "Inner.a=y"))


@pytest.mark.parametrize(
    ("before", "now", "part"),
    [
        ({}, method(), "m"),
        (method(), method(("a", int, 0)), "Inner.a"),
        (method(("a", Literal["x"])), method(("a", Literal["x", "y"])), "Inner.a=y"),
    ],
)
def test_an_addition_is_refused_for_older_agents_or_optional(find_problems, before, now, part):
    assert f"Release 0.2.0 lacks {part}: add it to FEATURES or OPTIONAL" in find_problems(before, now)
    assert f"lacks {part}" in find_problems(before, now, AgentFeature("0.2.0", "it", (part,)))
    assert "`kilonova.__version__` is 0.4.0" in find_problems(before, now, AgentFeature("0.5.0", "it", (part,)))
    assert find_problems(before, now, AgentFeature("0.3.0", "it", (part,))) == ""
    assert find_problems(before, now, optional=(part,)) == ""


@pytest.mark.parametrize("where", [{"side": "reply"}, {"topic": "conductor"}, {"topic": "conductor", "side": "reply"}])
def test_only_a_request_to_an_agent_can_be_refused(find_problems, where):
    before, now = method(**where), method(("a", int, 0), **where)
    assert "add it to OPTIONAL" in find_problems(before, now, AgentFeature("0.3.0", "it", ("Inner.a",)))


def test_a_release_cannot_be_dropped_early(find_problems):
    assert "Version 0.4.0 must work with agents of 0.2.0" in find_problems({}, {}, oldest="0.3.0")
