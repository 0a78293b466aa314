"""A conductor continues a workflow that a release with other steps has begun, by the names of the steps."""

import json
from collections import namedtuple

import msgspec
import pytest
import sqlalchemy as sa

from kilonova.core.errors import Conflict
from kilonova.core.releases import is_older
from kilonova.workflows.catalogue import WORKFLOWS
from kilonova.workflows.engine import state_machine, stored_steps
from kilonova.workflows.engine.numbered_steps import NUMBERED_STEPS
from kilonova.workflows.engine.step import NOTHING, Alternates, Done, Parked, Step, StepFailed, Workflow
from tests.workflows.toy_cloud import CELL, untyped
from tools.released import RELEASES, get_version, release_names

Row = namedtuple("Row", "name params state step log")


class Releases:
    """Conductors of successive releases of one workflow. Steps are letters, and `-a` is the undo of `a`."""

    def __init__(self, lab, name="w"):
        self.lab, self.name, self.started = lab, name, False

    def run(self, letters, *, waits=None, fails=None, **options):
        """Run until the end or the function `waits`, and return the calls. `a[bc]` has the alternates b and c."""
        calls = []

        def function(word):
            def call(_api, run):
                calls.append(word)
                self.state, self.failure = run.state, run.failure
                if word == waits:
                    return Parked((), 60)
                if word == fails and run.attempt == 1:
                    raise StepFailed(retriable=True)
                return Done({word: run.attempt})

            return call

        before, _, rest = letters.partition("[")
        group, _, after = rest.partition("]")
        steps = [tuple(Step(x, function(x), function(f"-{x}")) for x in part) for part in (before, group, after)]
        alternates = (Alternates(steps[1], lambda _api, run: run.attempt == 1),) if group else ()
        if self.started:
            self.lab.driver._stop()
        self.lab.open(untyped(self.name, (*steps[0], *alternates, *steps[2]), **options))
        self.lab.pool.run() if self.started else self.lab.begin(self.name)
        self.started = True
        return " ".join(calls)

    def rewrite_as_0_2_0(self):
        """Drop the fields of the log that 0.2.0 does not know, as each of its writes does."""
        log = {key: value for key, value in json.loads(self.lab.row().log).items() if key not in ("steps", "skipped")}
        database, tables = self.lab.api.database(CELL)
        with database.write() as connection:
            connection.execute(sa.update(tables.workflows), {"log": json.dumps(log)})


@pytest.fixture
def releases(lab):
    return Releases(lab)


def test_a_step_that_is_added_ahead_runs_and_one_behind_does_not(releases, lab):
    releases.run("abc", waits="b")
    assert (releases.run("waxbycz"), lab.row().state) == ("b y c z", "done")


def test_only_added_steps_that_were_started_are_undone(releases, lab):
    releases.run("abc", waits="b")
    assert (releases.run("waxbycz", fails="c"), lab.row().state) == ("b y c -c -y -b -a", "undone")


def test_a_skipped_step_stays_skipped_through_restarts_and_releases(releases):
    releases.run("abc", waits="b")
    releases.run("axbc", waits="c")
    releases.run("axbc", waits="c")
    assert releases.run("aybzc", fails="c", former_steps={"x": "y"}) == "c -c -b -a"


def test_a_rollback_continues_without_the_added_steps(releases, lab):
    assert releases.run("abc", fails="c", waits="-b") == "a b c -c -b"
    assert (releases.run("waxbycz"), lab.row().state) == ("-b -a", "undone")


@pytest.mark.parametrize(("waits", "calls"), [("c", "c -c -b x b y c d"), ("-b", "-b x b y c d")])
def test_the_next_attempt_runs_the_steps_that_were_added_to_its_group(releases, waits, calls):
    releases.run("a[bc]d", fails="c", waits=waits)
    assert releases.run("wav[xbyc]d", fails="c") == calls


def test_a_step_that_ran_in_the_next_attempt_is_undone(releases):
    releases.run("a[bc]d", waits="c")
    releases.run("wa[xbc]d", fails="c", waits="d")
    releases.lab.engine.cancel(CELL, releases.lab.row().subject, "w1")
    assert releases.run("wa[xbc]d") == "-d -c -b -x -a"


def test_the_point_of_no_return_moves_with_its_step(releases, lab):
    releases.run("abc", waits="b", last_return="b")
    assert (releases.run("xyabc", fails="b", last_return="b"), lab.row().state) == ("b -b -a", "undone")


def test_a_failure_handler_that_is_left_runs_after_steps_were_added(releases, lab):
    def refuse(_api, _run, _failure):
        raise Conflict()

    handled = []
    releases.run("ab", fails="b", on_failed=refuse)
    assert releases.run("xab", on_failed=lambda _api, _run, failure: handled.append(failure.step)) == ""
    assert (handled, lab.row().state) == (["b"], "undone")


def test_a_renamed_step_keeps_its_place_its_state_and_its_failure(releases):
    releases.run("abc", fails="c", waits="-c")
    assert releases.run("ayz", former_steps={"b": "y", "c": "z"}) == "-z -y -a"
    assert (releases.state, releases.failure.step) == ({"a": 1, "b": 1}, "z")


def test_a_removed_step_continues_at_its_successor(releases):
    releases.run("abc", waits="b")
    assert releases.run("ac", former_steps={"b": "c"}) == "c"


def test_a_workflow_with_an_unknown_step_is_left_to_the_newer_release(releases, lab, caplog):
    releases.run("abx", waits="a")
    before = lab.row()
    assert (releases.run("ab"), lab.row()._replace(wake_in=0)) == ("", before._replace(wake_in=0))
    assert "lacks these steps of workflow w: x" in caplog.text
    assert releases.run("abx") == "a b x"


@pytest.mark.parametrize(("waits", "calls"), [("b", "b y c"), ("-b", "-b -a")])
def test_an_entry_without_names_has_the_steps_of_0_2_0(releases, monkeypatch, waits, calls):
    monkeypatch.setitem(NUMBERED_STEPS, "w", ("a", "b", "c"))
    releases.run("abc", fails="c", waits=waits)
    releases.rewrite_as_0_2_0()
    assert releases.run("xabyc") == calls


@pytest.mark.parametrize(("letters", "version"), [("abc", 1), ("xabc", 2), ("abcx", 2), ("ab", 2)])
def test_conductors_of_0_2_0_may_take_over_only_what_has_their_steps(releases, lab, monkeypatch, letters, version):
    monkeypatch.setitem(NUMBERED_STEPS, "w", ("a", "b", "c"))
    releases.run(letters, waits="b")
    assert json.loads(lab.row().log)["format"] == version
    releases.run(letters)
    assert (lab.row().state, json.loads(lab.row().log)["format"]) == ("done", 1)  # their reconcilers read it


@pytest.mark.parametrize(
    ("name", "profile", "binds"),
    [("build", "", False), ("build", "gpu", True), ("build_with_accelerators", "gpu", True)],
)
def test_only_a_build_with_a_device_profile_has_the_step_for_accelerators(name, profile, binds):
    row = Row(name, json.dumps({"device_profile": profile}), "running", 0, "{}")
    plan, checkpoint = stored_steps.Plans(WORKFLOWS).read(row)
    assert plan.names == NUMBERED_STEPS["build_with_accelerators" if binds else "build"]
    written = json.loads(stored_steps.encode(name, plan, checkpoint))
    assert written["format"] == (2 if (name, binds) == ("build", True) else 1)


@pytest.mark.parametrize("release", release_names())
@pytest.mark.parametrize("back", [None, {"to": 0}])
def test_each_step_of_a_release_is_continued_at_that_step(release, back):
    plans = stored_steps.Plans(WORKFLOWS)
    for name, facts in json.loads((RELEASES / release / "interfaces.json").read_text())["workflows"].items():
        steps = list({number: step for step, number in reversed(facts["steps"].items())}.values())
        steps.sort(key=facts["steps"].get)
        named = {} if is_older(get_version(release), "0.3.0") else {"steps": steps}
        for number, step in enumerate(steps):
            log = json.dumps({"since": 1, "back": back} | named)
            plan, checkpoint = plans.read(Row(name, "{}", "undoing" if back else "running", number, log))
            repeated = (release, name) == ("66f92a6", "power")  # from the wait that now precedes it
            assert plan.names[checkpoint.step] == ("settle" if repeated else plan.workflow.get_step_name(step))
            assert stored_steps.get_step_name(name, number, state_machine.decode(log)) in (step, "settle")


class Params(msgspec.Struct):
    flag: bool = False


@pytest.mark.parametrize(
    ("only_with", "options"),
    [
        ("", {"former_steps": {"b": "c"}}),
        ("", {"former_steps": {"a": "a"}}),
        ("misspelt", {}),
        ("flag", {"last_return": "a"}),
    ],
)
def test_a_wrong_declaration_is_refused(only_with, options):
    with pytest.raises(ValueError, match="workflow w: "):
        Workflow("w", Params, dict, (Step("a", NOTHING, NOTHING, only_with=only_with),), **options)
