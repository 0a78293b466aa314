"""Each action in each state of a server, with and without a lock, a host, and the features that it does not support.

What is expected stands in server_actions.txt.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from types import SimpleNamespace
from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.compute import hosts
from kilonova.compute.servers import actions
from kilonova.compute.servers.actions import ROWS, check
from kilonova.core import clock, ids
from kilonova.core.context import Context
from kilonova.core.errors import KilonovaError
from kilonova.core.server import Server, ServerExtra
from kilonova.db.cell_schema import instances, share_mapping
from kilonova.db.queries import servers
from kilonova.db.queries.hosts import HostAgent
from kilonova.db.schema_sync import prepare_cell
from kilonova.sql.engine import Database
from tests.contract.action_table import ACTIONS, TASKS, VM_STATES, ActionExpectation
from tests.unit.db.sample_rows import server

pytestmark = pytest.mark.slow(sample=5)
API: Any = SimpleNamespace()
MEMBER, ADMIN = Context(overwrite=False), Context(is_admin=True, overwrite=False)
OWN_WORK = {
    "create",
    "confirm-after-reset",
    "revert-after-reset",
    "stop-crashed",
    "change-cell",
    "recover",
    "volume-snapshot",
    "power-update-on",
    "power-update-off",
    "extend-volume",
    "console",
    "abort",
    "force_complete",
}
"""Rows for what other services and reconcilers ask for, and those that Nova refuses by task, or without one."""

lines = pytest.mark.parametrize(
    "line", [line for name, line in ACTIONS.items() if name in ROWS], ids=lambda line: line.name
)


@pytest.fixture(scope="module")
def states(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Database, list[Server]]]:
    """A server in each vm_state and task_state, in a database."""
    cell = Database(f"sqlite:///{tmp_path_factory.mktemp('states')}/cell.db")
    prepare_cell(cell)
    every = [
        server("s", vm_state=vm_state, task_state=task, host="h1", launched_at=clock.utcnow())
        for vm_state in VM_STATES
        for task in TASKS
    ]
    with cell.write() as connection:
        for one in every:
            servers.insert(connection, one, ServerExtra())
    yield cell, every
    cell.dispose()


@pytest.fixture(autouse=True)
def its_host(states: tuple[Database, list[Server]], monkeypatch: pytest.MonkeyPatch) -> None:
    """The host of all servers is up, and belongs to the database."""
    monkeypatch.setattr(hosts, "get_agent_uncached", lambda _api, _host: HostAgent("agent", 1, True, True))
    monkeypatch.setattr(hosts, "get_cell", lambda _api, _host: SimpleNamespace(database=states[0]))


def refusal(line: ActionExpectation, found: Server, ctx: Context = MEMBER) -> tuple[int, str] | None:
    """The status and the message with which the action is refused."""
    try:
        check(API, ROWS[line.name], found, ctx)
    except KilonovaError as error:
        return error.status, error.text
    return None


def allowing(line: ActionExpectation, **changes: Any) -> Server:
    """A server in a state that allows the action."""
    vm_state = "active" if line.vm_states == ("any",) else line.vm_states[0]
    return server(
        "s", **({"vm_state": vm_state, "task_state": None, "host": "h1", "launched_at": clock.utcnow()} | changes)
    )


def test_every_action_has_a_line() -> None:
    assert ROWS.keys() - ACTIONS.keys() <= OWN_WORK, "add lines to tests/contract/server_actions.txt"


class Rollback(Exception):
    """Raised to roll back a transaction."""


@lines
def test_each_state_allows_or_refuses_an_action(line: ActionExpectation, states: tuple[Database, list[Server]]) -> None:
    cell, every = states
    expected = {one.uuid: line.refusal(one.uuid, one.vm_state, one.task_state) for one in every}
    for one in every:
        text = expected[one.uuid]
        assert refusal(line, one) == (None if text is None else (409, text))
    # An action that is allowed during every task is claimed by the version of the row that was checked.
    tried = [one for one in every if line.tasks != ("any",) or expected[one.uuid] is None]
    with suppress(Rollback), cell.write() as connection:
        claimed = {one.uuid: actions.claim(connection, ROWS[line.name], one) for one in tried}
        rows = connection.execute(sa.select(instances.c.uuid, instances.c.vm_state, instances.c.task_state)).all()
        raise Rollback
    assert claimed == {one.uuid: expected[one.uuid] is None for one in tried}
    after = {
        one.uuid: (one.vm_state, line.sets if line.sets and claimed.get(one.uuid) else one.task_state) for one in every
    }
    assert {row.uuid: (row.vm_state, row.task_state) for row in rows} == after


@lines
def test_a_lock_a_missing_host_and_a_server_that_never_ran_refuse_an_action(line: ActionExpectation) -> None:
    locked = allowing(line, locked_by="owner")
    assert refusal(line, locked) == ((409, f"Instance {locked.uuid} is locked") if line.lock else None)
    assert refusal(line, locked, ADMIN) is None
    if line.host == "yes":
        nowhere = allowing(line, host=None)
        why = f"it is not on a host while it is in vm_state {nowhere.vm_state}"
        assert refusal(line, nowhere) == (409, f"Instance {nowhere.uuid} is not ready: {why}")
    new = allowing(line, launched_at=None)
    text = f"Cannot '{line.called}' instance {new.uuid}, because it has never been active"
    assert refusal(line, new) == ((409, text) if line.launched else None)


@lines
def test_a_host_that_is_down_refuses_what_needs_its_agent(
    line: ActionExpectation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hosts, "get_agent_uncached", lambda _api, _host: HostAgent("agent", 1, False, False))
    found = allowing(line)
    text = f"The compute service on the host of instance {found.uuid} is down"
    assert refusal(line, found) == ((409, text) if line.host == "up" else None)


FEATURES: dict[str, dict[str, Any]] = {
    "ports": {"network_info": [{"vnic_type": "accelerator-direct"}]},
    "profile": {"flavor": {"extra_specs": {"accel:device_profile": "fpga"}}},
    "memory": {"flavor": {"extra_specs": {"hw:mem_encryption": "true"}}},
    "vtpm": {"flavor": {"extra_specs": {"hw:tpm_version": "2.0"}}},
    "shares": {},
}


@lines
@pytest.mark.parametrize("feature", FEATURES)
def test_a_feature_refuses_the_actions_that_do_not_support_it(
    line: ActionExpectation, feature: str, states: tuple[Database, list[Server]]
) -> None:
    found = allowing(line, **FEATURES[feature])
    if feature == "shares":
        _share(states[0], found.uuid)
    refused = refusal(line, found)
    if feature not in line.refuses:
        assert refused is None
        return
    assert refused is not None
    assert refused[0] == (409 if feature == "shares" else 400)
    assert refused[1].startswith(f"Operation '{line.called}' not supported for instance {found.uuid}, which has ")


def _share(cell: Database, uuid: str) -> None:
    row = {"uuid": ids.new_uuid(), "instance_uuid": uuid, "share_id": ids.new_uuid(), "status": "active", "tag": "t"}
    with cell.write() as connection:
        connection.execute(sa.insert(share_mapping), row | {"export_location": "here", "share_proto": "NFS"})
