"""Programs written for any release keep working: its Python names, commands, flags, options and routes are here."""

import enum
import json
from dataclasses import dataclass
from typing import Protocol

import pytest

from kilonova.core.aliases import ALIASES
from kilonova.core.public_api import AREAS
from kilonova.workflows import catalogue
from kilonova.workflows.engine.numbered_steps import NUMBERED_STEPS
from kilonova.workflows.engine.step import NOTHING, Step, Workflow
from tools.interfaces.__main__ import describe_tree
from tools.interfaces.compare import describe_imported, find_breaks
from tools.interfaces.describe import describe_others, parameters, python_entries, workflows
from tools.programs import Failure
from tools.released import RELEASES, export, release_names

pytestmark = pytest.mark.slow(sample=2)


def record(release):
    return json.loads((RELEASES / release / "interfaces.json").read_text())


@pytest.fixture(scope="module")
def others():
    return describe_others(AREAS)


@pytest.mark.parametrize("release", release_names())
@pytest.mark.parametrize("kind", ["python", "entry points", "commands", "options", "routes", "workflows"])
def test_nothing_of_a_release_is_gone_or_has_changed_incompatibly(release, kind, others):
    released = record(release)[kind]
    assert len(released) >= 5
    current = describe_imported(released) if kind == "python" else others[kind]
    assert find_breaks(released, current) == [], "see docs/contributing/howto/release.md#compatibility"


@pytest.mark.parametrize("release", ["66f92a6", "cd224b9", "9cb1806"])
def test_the_step_numbers_of_a_release_without_names_mean_its_steps(release):
    released = {name: tuple(facts["steps"]) for name, facts in record(release)["workflows"].items()}
    read_as = {name: NUMBERED_STEPS[name][: len(steps)] for name, steps in released.items()}
    # The only step of `power` in 66f92a6 is read as the wait that now precedes it, so it is repeated.
    assert read_as == released | ({"power": ("settle",)} if release == "66f92a6" else {})
    assert release != "9cb1806" or released == NUMBERED_STEPS


def test_the_declared_names_exist():
    declared = [f"{module}:{name}" for area in AREAS for module, names in area.modules.items() for name in names]
    assert set(declared) <= describe_imported(declared).keys()


def test_each_alias_is_a_name_of_a_release():
    released = {path for release in release_names() for path in record(release)["python"]}
    assert {f"{module}:{name}" for module, names in ALIASES.items() for name in names} <= released


def test_a_module_with_aliases_has_no_other_names():
    with pytest.raises(ImportError, match="fit_off"):
        from kilonova.scheduler.host_state import fit_off  # noqa: F401


@pytest.mark.full
@pytest.mark.parametrize("release", release_names())
def test_a_record_is_what_the_code_of_its_release_gives(release, tmp_path):
    made = json.loads(describe_tree(export(release, tmp_path.resolve())))
    assert {kind: find_breaks(entries, made[kind]) for kind, entries in record(release).items()} == {
        kind: [] for kind in made
    }
    assert record(release).get("messages") == made.get("messages")


@pytest.mark.integration
def test_a_missing_commit_is_reported_with_the_remedy(tmp_path):
    with pytest.raises(Failure, match=r"git does not have 0000000\. Use a full clone"):
        export("0000000", tmp_path)


# -- the comparison can fail


def test_a_removed_alias_is_noticed(monkeypatch):
    from kilonova.scheduler import host_state

    monkeypatch.delattr(host_state, "fit_on")
    monkeypatch.delitem(ALIASES[host_state.__name__], "fit_on")
    released = record("66f92a6")["python"]
    assert find_breaks(released, describe_imported(released)) == ["kilonova.scheduler.host_state:fit_on is gone"]


@pytest.mark.parametrize(
    ("before", "now", "compatible"),
    [
        (lambda a, b=1: 0, lambda a, b=1, c=2, *, d=3: 0, True),
        (lambda a, *, b: 0, lambda a, b=1: 0, True),
        (lambda a, /: 0, lambda b: 0, True),
        (lambda a: 0, lambda b=None, *, a=None: 0, True),
        (lambda a: 0, lambda b, *, a=None: 0, False),
        (lambda a: 0, lambda b: 0, False),
        (lambda a: 0, lambda a, /: 0, False),
        (lambda a, b: 0, lambda a: 0, False),
        (lambda a, b: 0, lambda b, a: 0, False),
        (lambda a, b: 0, lambda a, *, b: 0, False),
        (lambda a: 0, lambda a, b: 0, False),
        (lambda a: 0, lambda a, *, b: 0, False),
        (lambda a=1: 0, lambda a: 0, False),
        (lambda a=1: 0, lambda a=2: 0, False),
        (lambda a, b=1: 0, lambda a, c=0, b=1: 0, False),
        (lambda *a: 0, lambda: 0, False),
        (lambda **a: 0, lambda *a: 0, False),
    ],
)
def test_a_signature_must_accept_all_earlier_calls(before, now, compatible):
    old, new = ({"f": {"parameters": parameters(function)}} for function in (before, now))
    assert (find_breaks(old, new) == []) == compatible


@pytest.mark.parametrize(
    ("before", "now", "compatible"),
    [
        ({"choices": ["a"]}, {"choices": ["a", "b"]}, True),
        ({"choices": ["a", "b"]}, {"choices": ["a"]}, False),
        ({}, {"choices": ["a"]}, False),
        ({"values": 1}, {"values": "+"}, True),
        ({"values": 0}, {"values": 1}, False),
        ({"required": ["--a"]}, {"required": []}, True),
        ({"required": []}, {"required": ["--a"]}, False),
        ({"type": "String"}, {"type": "Integer"}, False),
        ({"min": 1, "max": 5}, {"min": 0}, True),
        ({}, {"min": 0}, False),
        ({"max": 5}, {"max": 4}, False),
        ({"versions": [[0, 999]]}, {"versions": [[0, 35], [36, 999]]}, True),
        ({"versions": [[0, 999]]}, {"versions": [[0, 35], [37, 999]]}, False),
    ],
)
def test_commands_options_and_routes_must_accept_all_earlier_input(before, now, compatible):
    assert (find_breaks({"x": before}, {"x": now}) == []) == compatible


@pytest.mark.parametrize(
    ("name", "steps", "former", "compatible"),
    [
        ("w", "xaybz", {}, True),
        ("w", "a", {}, False),
        ("w", "ac", {}, False),
        ("w", "ba", {}, False),
        ("w", "ac", {"former_steps": {"b": "c"}}, True),
        ("w", "a", {"former_steps": {"b": "a"}}, True),
        ("w", "ca", {"former_steps": {"b": "c"}}, False),
        ("v", "ab", {}, False),
        ("v", "ab", {"former_names": ("w",)}, True),
    ],
)
def test_a_released_step_or_workflow_goes_only_with_a_mapping(name, steps, former, compatible, monkeypatch):
    declared = Workflow(name, dict, dict, tuple(Step(step, NOTHING, NOTHING) for step in steps), **former)
    monkeypatch.setattr(catalogue, "WORKFLOWS", [declared])
    assert (find_breaks({"w": {"steps": {"a": 0, "b": 1}}}, dict(workflows())) == []) == compatible


def breaks_of_class(before, now):
    before.__module__ = now.__module__ = "kilonova.example"
    return find_breaks(dict(python_entries("C", before)), dict(python_entries("C", now)))


def test_lost_fields_attributes_methods_and_enum_members_are_noticed():
    @dataclass
    class Before:
        size: int

        def grow(self): ...

    class Now:
        def __init__(self, size):
            self.volume = size

    assert breaks_of_class(Before, Now) == ["C.grow is gone", "C.size is gone"]
    assert breaks_of_class(Now, Before) == ["C.volume is gone"]
    changed = breaks_of_class(enum.Enum("E", {"A": 1, "B": 2}), enum.Enum("E", {"A": 3}))
    assert changed == ["C.A changed its value from 1 to 3", "C.B is gone"]


def test_a_protocol_gains_no_method_because_others_implement_it():
    class Before(Protocol):
        def start(self): ...

    class Now(Protocol):
        def start(self): ...

        def stop(self): ...

    (problem,) = breaks_of_class(Before, Now)
    assert "changed its protocol" in problem


def test_an_error_keeps_its_base_classes():
    path, base = "kilonova.core.scheduling.errors:NoValidHost", "kilonova.core.errors:Conflict"
    assert find_breaks({path: {"caught_as": [base]}}, {path: {}}) == [f"{path} is no longer a subclass of {base}"]
