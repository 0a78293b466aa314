"""Journal entries state their format. Those without one are run, and newer ones are left to newer conductors."""

import json

import sqlalchemy as sa

from kilonova.workflows.engine import state_machine
from tests.unit.workflows.engine_harness import steps
from tests.workflows.toy_cloud import CELL, begin


def begin_with_log(lab, log):
    begin(lab.api, ["host-1"], id_="w1", name="w")
    database, tables = lab.api.database(CELL)
    with database.write() as connection:
        connection.execute(sa.update(tables.workflows), {"log": log})


def run(lab):
    lab.engine.wake(CELL, "w1")
    lab.pool.run()


def test_a_new_entry_and_each_checkpoint_state_the_format(lab):
    lab.open_steps(*steps([], "a"))
    begin(lab.api, ["host-1"], id_="w1", name="w")
    assert json.loads(lab.row().log) == {"format": 1}
    run(lab)
    assert (lab.row().state, json.loads(lab.row().log)["format"]) == ("done", 1)


def test_an_entry_without_a_format_is_run(lab):
    seen = []
    lab.open_steps(*steps(seen, "a"))
    begin_with_log(lab, "{}")
    run(lab)
    assert (seen, lab.row().state) == (["a"], "done")


def test_an_entry_of_a_newer_format_is_left_unchanged(lab, caplog):
    seen = []
    lab.open_steps(*steps(seen, "a"))
    begin_with_log(lab, '{"format": 3, "attempt": "of another type"}')
    before = lab.row()
    run(lab)
    assert (seen, lab.row(), lab.engine.live, lab.engine.poll()) == ([], before, 0, 0)
    assert "has format 3, and this version of Kilonova reads formats up to 2" in caplog.text


def test_the_format_is_no_part_of_a_decoded_log():
    assert state_machine.decode(state_machine.encode(state_machine.Log(attempt=2))) == state_machine.Log(attempt=2)
