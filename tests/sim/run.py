"""Runs one seed's scenario, lets the cloud settle, and checks the invariants."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import sqlalchemy as sa

from kilonova.compute.servers.actions import ROWS
from kilonova.conductor.reconciler_loop import RECONCILERS, reconcile
from kilonova.conductor.reconcilers.idle_servers import GRACE_S
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import states
from kilonova.core.context import preserved, service_context
from kilonova.core.server import Server
from kilonova.db import api_schema, cell_schema
from tests.sim.cloud import FaultRates, SimulatedCloud, restored, simulated_clock
from tests.sim.scenario import OUTSIDE, Plan, Users, build_plan, schedule_faults
from tests.sim.thread_scheduler import ThreadScheduler
from tests.workflows.harness import live_rows
from tests.workflows.invariants import assert_stable, get_live_servers
from tests.workflows.scenarios import own_volumes, request_action, volume

REST_S: Final = 3600.0
"""Within so much time after the last fault every workflow is over."""
_ROUNDS: Final = 6
_MAY_REPAIR: Final = frozenset(("guests", "migrations"))
"""Reconcilers that have something to do in a sound cloud: an agent was away, a state reset, a host evacuated."""
_REACHED: Final = {
    "create": "active", "start": "active", "stop": "stopped", "reboot": "active", "pause": "paused",
    "unpause": "active", "suspend": "suspended", "resume": "active", "delete": "soft-delete", "restore": "active",
    "resize": "resized", "migrate": "resized", "confirmResize": "active stopped", "revertResize": "active stopped",
    "shelve": "shelved shelved_offloaded", "shelveOffload": "shelved_offloaded", "unshelve": "active",
    "evacuate": "active stopped", "rebuild": "active stopped",
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one run.

    journal: a fingerprint of all workflow and action records. error: None if the run passed.
    """

    plan: Plan
    runner: ThreadScheduler
    journal: str
    error: BaseException | None


def simulate(seed: int, *, is_traced: bool = False, lost_answers: float = 0.0) -> Outcome:
    """Run a seed."""
    return run_seed(build_plan(seed, lost_answers), _run, is_traced=is_traced)


def run_seed(plan, run, *, is_traced: bool) -> Outcome:
    """Call `run(runner, plan, folder, journal)` as the first thread of a simulation."""
    folder = restored()
    runner = ThreadScheduler(plan.seed, restless=plan.restless, is_traced=is_traced)
    found: list[str] = []
    error: BaseException | None = None
    with simulated_clock(runner):
        try:
            runner.run(partial(run, runner, plan, folder, found))
        except Exception as raised:
            error = raised
    if error is None and runner.errors:
        error = runner.errors[0][1]
    return Outcome(plan, runner, found[0] if found else "", error)


def _run(runner: ThreadScheduler, plan: Plan, folder: Path, found: list[str]) -> None:
    cloud = SimulatedCloud(folder, runner=runner)
    try:
        for name in ("api", "scheduler", *plan.conductors, "agent"):
            cloud.start(name)
        runner.sleep(0.5)
        cloud.own_volumes = frozenset(volume(cloud) for _ in range(2))
        users = Users(cloud, plan.seed)
        wait_for_workflows(cloud)
        schedule_faults(cloud, plan)
        for worker in [runner.start("user", partial(users.behave, requests), OUTSIDE) for requests in plan.users]:
            worker.join()
        _settle(cloud, plan)
        _check_invariants(cloud)
    finally:
        found.append(_journal(cloud))
        cloud.close()


def _settle(cloud: SimulatedCloud, plan: Plan) -> None:
    """Faults end, every process runs, workflows end, and reconcilers find nothing more."""
    runner = cloud.runner
    runner.at.clear()
    cloud.troubles = FaultRates()
    for name in ("api", "scheduler", *plan.conductors, "agent"):
        cloud.start(name)
    wait_for_workflows(cloud)
    for server in _left_reset(cloud):
        request_action(cloud, server, "reboot-hard")
    wait_for_workflows(cloud)
    _reconcile(cloud)
    wait_for_workflows(cloud)
    _forget_late_events(cloud)


def _reconcile(cloud: SimulatedCloud) -> None:
    """Run every reconciler until none repairs or suspects anything."""
    for loop in cloud.loops:
        loop.periodic.stop()
    memories = {row.name: ReconcilerState() for row in RECONCILERS}
    for _ in range(_ROUNDS):
        with preserved():
            service_context()
            repaired = Counter({row.name: reconcile(row, cloud.api, memories[row.name]) for row in RECONCILERS})
        cloud.repaired += repaired
        if not repaired.total() and not any(memory.suspects for memory in memories.values()):
            return
        cloud.runner.sleep(GRACE_S + 1.0)


def _forget_late_events(cloud: SimulatedCloud) -> None:
    """A report that comes twice may cross the end of its workflow. Conductors drop such events after an hour."""
    for name in ("cell0", "cell1"):
        with cloud.files[name].write() as connection:
            connection.execute(cell_schema.workflow_events.delete())


def wait_for_workflows(cloud: SimulatedCloud) -> None:
    end = cloud.runner.seconds + REST_S
    while live := live_rows(cloud.api):
        assert cloud.runner.seconds < end, f"these workflows do not end: {live}"
        cloud.runner.sleep(1.0)


def _left_reset(cloud: SimulatedCloud) -> list[str]:
    """Return the servers left in a state set by reset-state, which the administrator then restarts."""
    return [
        uuid
        for uuid, (name, server) in get_live_servers(cloud).items()
        if _last_action(cloud, name, uuid)[0] == "resetState" and server.vm_state in ROWS["reboot-hard"].vm_states
    ]


def _check_invariants(cloud: SimulatedCloud) -> None:
    """Assert that, without reconcilers, resources match the surviving servers and their last requests."""
    alive = get_live_servers(cloud)
    broken = frozenset(uuid for uuid, (_, one) in alive.items() if one.vm_state == "error" and one.launched_at)
    assert_stable(cloud, kept_volumes=own_volumes(cloud), broken=broken)
    for name, server in alive.values():
        _assert_requested_state(cloud, name, server)
        if server.uuid not in broken and server.host:
            has = {disk.volume_id for disk in cloud.hypervisors.disks(server.host, server.uuid) if disk.volume_id}
            needs = {entry["id"] for entry in server.attachments}
            is_off = server.power_state == states.SHUTDOWN  # after a move it connects them when it starts
            assert has <= needs if is_off else has == needs, f"the guest {server.uuid} has volumes {has}"
    _assert_deleted_last(cloud)
    repaired = sum((loop.leaks for loop in cloud.loops), cloud.repaired)
    leaks = {name: count for name, count in repaired.items() if name not in _MAY_REPAIR}
    assert not leaks, f"workflows left this to reconcilers: {leaks}"


def _assert_requested_state(cloud: SimulatedCloud, name: str, server: Server) -> None:
    """Assert that a server is in the state of its last accepted request, if that request succeeded."""
    action, message = _last_action(cloud, name, server.uuid)
    if message is None and action != "resetState":  # a move that has switched hosts ends in spite of a reset
        assert server.vm_state in _REACHED[action].split(), f"{server.uuid} is {server.vm_state} after {action}"


def _assert_deleted_last(cloud: SimulatedCloud) -> None:
    """Assert that every operation on a server has ended when its delete ends.

    Servers whose state was reset are exempt: they accept new requests while being deleted.
    """
    w, a, i = cell_schema.workflows.c, cell_schema.instance_actions.c, cell_schema.instances.c
    newest = sa.select(w.subject, w.name).order_by(w.updated_at)
    reset = sa.select(a.instance_uuid).where(a.action == "resetState")
    gone = sa.select(i.uuid).where(i.deleted == sa.true(), i.uuid.not_in(reset))
    with cloud.files["cell1"].read() as connection:
        last = {row.subject: row.name for row in connection.execute(newest.where(w.subject.in_(gone)))}
    late = {subject: name for subject, name in last.items() if name != "delete"}
    assert not late, f"these went on after the server was deleted: {late}"


def _last_action(cloud: SimulatedCloud, name: str, uuid: str) -> tuple[str, str | None]:
    """Return the newest action that sets the server's state, and its error message (None on success)."""
    a = cell_schema.instance_actions.c
    wanted = (*_REACHED, "resetState")
    newest = sa.select(a.action, a.message).where(a.instance_uuid == uuid, a.action.in_(wanted)).order_by(a.id.desc())
    with cloud.files[name].read() as connection:
        row = connection.execute(newest).first()
    assert row is not None, f"nothing is recorded of {uuid}"
    return row.action, row.message


def _journal(cloud: SimulatedCloud) -> str:
    digest = hashlib.sha256()
    for line in _lines(cloud):
        digest.update(line.encode())
    return digest.hexdigest()


def _lines(cloud: SimulatedCloud) -> Iterator[str]:
    tables = {
        "api": (api_schema.workflows,),
        "cell0": (cell_schema.workflows, cell_schema.instance_actions),
        "cell1": (cell_schema.workflows, cell_schema.instance_actions, cell_schema.instances),
    }
    for name, some in tables.items():
        with cloud.files[name].read() as connection:
            for table in some:
                for row in connection.execute(sa.select(table).order_by(table.c.id)):
                    yield f"{name} {table.name} {tuple(row)}\n"
