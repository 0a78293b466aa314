"""Runs one seed's failures of hosts, while users act on their servers, and checks the promises of high availability."""

import random
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from kilonova.compute.ha import modes, recoveries
from kilonova.compute.settings import ComputeSettings
from kilonova.core import states
from kilonova.core.context import preserved, service_context
from kilonova.core.errors import KilonovaError
from tests.sim import recovery_rules
from tests.sim.cloud import CONDUCTORS, FaultRates
from tests.sim.failing_hosts import HOSTS, STARTUP_DELAY, FailingCloud
from tests.sim.run import run_seed, wait_for_workflows
from tests.sim.scenario import OUTSIDE, ApiDown
from tests.sim.thread_scheduler import current
from tests.workflows import move_requests
from tests.workflows.cloud import QUOTAS
from tests.workflows.harness import live_rows
from tests.workflows.invariants import get_live_servers
from tests.workflows.live_migration_scenarios import migrate_live
from tests.workflows.scenarios import attach_interface, boot, from_volume, remove, request_action, server_group

FIRST, SECOND = HOSTS[:2]
SETTINGS = ComputeSettings(quotas=QUOTAS, shelved_offload_time=-1, resume_guests_state_on_host_boot=True)
_DEAD = ("power", "partition")
_AFTER_RESPONSES = ("blips", "late power")
"""Failures of a host whose agent was killed long before: short losses of its network, or that of its power."""
_ALIVE = ("killed", "frozen", "no_broker")
_OUTAGES = ("rack", "broker", "database")
_DEVICES = (("works",),) * 4 + (("fails", "works"), ("hangs", "works"), ("fails", "hangs"), ())
_REQUESTS = {
    "stop": partial(request_action, action="os-stop"),
    "reboot": partial(request_action, action="reboot-hard"),
    "pause": partial(request_action, action="pause"),
    "live": migrate_live,
    "migrate": move_requests.migrate,
    "shelve": move_requests.shelve,
    "plug": attach_interface,
    "delete": remove,
}
_PATIENCE_S = 1500
seen = Counter()
"""The statuses that recoveries have had, and other coverage, over all seeds of this process."""


@dataclass(frozen=True)
class Plan:
    """The scenario of one seed. Times are seconds after the servers were built.

    failures: (kind, host, start, duration or None). slots: for how many servers small hosts have room.
    reboot_after: seconds after which a fenced host boots again, if it does. requests: (time, name, server's number).
    conductor_faults: (time, conductor, "kill" or "stall", duration).
    priorities: of the protected servers. affinity: the first two are a group. broken: hosts that start no guest.
    sharing: the hosts with the disks of the second server, which needs them. is_declared: not only for the first.
    freed_at: when a server on the last host is deleted, if ever.
    """

    seed: int
    conductors: tuple
    restless: float
    failures: tuple
    devices: tuple
    slots: dict
    reboot_after: float | None
    requests: tuple
    conductor_faults: tuple
    troubles: FaultRates
    priorities: tuple
    affinity: bool
    broken: tuple
    sharing: tuple
    is_declared: bool
    freed_at: float | None


def build_plan(seed):
    chance = random.Random(f"host failures {seed}")
    conductors = CONDUCTORS[: chance.choice((1, 2, 2))]

    def fail(kind, host):
        return kind, host, chance.uniform(2, 12), chance.choice((None, None, chance.uniform(40, 160)))

    failures = [fail(chance.choice(_DEAD * 3 + _ALIVE), FIRST)]
    if chance.random() < 0.3:
        failures.append(fail(chance.choice(_DEAD * 2 + _ALIVE), SECOND))
    if chance.random() < 0.12:
        failures = [(chance.choice(_OUTAGES), "", 5.0, chance.uniform(70, 200))]
    elif chance.random() < 0.12:
        failures = [(chance.choice(_AFTER_RESPONSES), FIRST, 5.0, None)]
    requests = tuple(
        (chance.choice((failures[0][2] + chance.uniform(-1, 0.3), chance.uniform(0, 90))), name, chance.randrange(3))
        for name in chance.choices(list(_REQUESTS), k=chance.randint(0, 3))
    )
    faults = tuple(
        (chance.uniform(60, 85), chance.choice(conductors), chance.choice(("kill", "stall")), chance.uniform(1, 70))
        for _ in range(chance.choice((0, 0, 1, 2)))
    )
    slots = {host: chance.choice((0, 0, 0, 1, 1, 2)) for host in HOSTS[2:-1]} | {SECOND: 1, HOSTS[-1]: 1}
    slow = chance.choice((0.0, 0.3))
    plan = Plan(
        seed,
        conductors,
        chance.choice((0.1, 0.5, 0.9)),
        tuple(failures),
        chance.choice(_DEVICES),
        chance.choice(({}, slots)),
        chance.choice((None, chance.uniform(0, 5), chance.uniform(5, 100))),
        requests,
        faults,
        FaultRates(slow_commands=slow, late_casts=slow, doubled_casts=chance.choice((0.0, 0.2))),
        tuple(chance.choices((0, 1), k=4)),
        chance.random() < 0.3,
        tuple(chance.sample(HOSTS[2:-1], chance.choice((0, 0, 1, 2)))),
        chance.choice(((), (FIRST, *chance.sample(HOSTS[2:], 2)))),
        chance.random() < 0.7,
        chance.uniform(50, 150),
    )
    if seed % 4 < 3:
        return plan
    failures = tuple(("power", host, chance.uniform(2, 12), None) for host in (FIRST, SECOND))  # which compete for room
    plan = replace(plan, failures=failures, slots=slots, reboot_after=None, requests=())
    if seed % 8 == 7:
        return plan
    one_slot = dict.fromkeys(HOSTS[2:-1], 0) | {HOSTS[2]: 1}
    return replace(plan, slots=slots | one_slot, affinity=False, broken=(), sharing=(), freed_at=None)


def simulate(seed, *, is_traced=False):
    return run_seed(build_plan(seed), _run, is_traced=is_traced)


def _run(runner, plan, folder, _journal):
    cloud = FailingCloud(folder, SETTINGS, runner=runner, slots=plan.slots, sharing=plan.sharing)
    try:
        servers, stopped = _prepare(cloud, plan)
        cloud.troubles, cloud.bad_hosts = replace(plan.troubles), set(plan.broken)
        for worker in _schedule(cloud, plan, servers):
            worker.join()
        cloud.troubles = FaultRates()
        _wait_for_recoveries(cloud)
        if any(member.awaits_room for progress in _list_latest(cloud).values() for member in progress.servers):
            runner.sleep(2 * SETTINGS.recovery_retry_interval)
            _wait_for_recoveries(cloud)
        assert not cloud.violations, cloud.violations
        _check_servers(cloud, plan, servers, stopped)
        seen.update(recovery_rules.check_at_rest(cloud, plan, servers, _list_latest(cloud)))
        cloud.bad_hosts = set()
        for host in HOSTS:
            cloud.repair(host)
        runner.sleep(75)  # the agents return, and reconcilers resume their guests
        recovery_rules.await_all_running(cloud, plan, servers)
        wait_for_workflows(cloud)
        assert not cloud.violations, cloud.violations
        assert not cloud.driver.list_running().get(stopped), "a stopped server was started"
    finally:
        cloud.close()


def _prepare(cloud, plan):
    """Start the cloud with four servers on the first host, of which one is stopped, and one on the second and last."""
    for name in ("api", "scheduler", *plan.conductors, *HOSTS):
        cloud.start(name)
    cloud.runner.sleep(STARTUP_DELAY - 55)
    servers, hints = [], {"group": [server_group(cloud, "affinity")]} if plan.affinity else {}
    for number, host in enumerate((FIRST, FIRST, SECOND, FIRST, FIRST, HOSTS[-1])):
        metadata = {"kilonova:ha": "off"}
        if number < 4:
            policy = "restart" if number == 1 and plan.sharing else "rebuild"
            metadata = {"kilonova:ha": policy, "kilonova:ha_priority": str(plan.priorities[number])}
        more = {"devices": from_volume()} if number == 0 else {"networks": "none"}
        more |= {"hints": hints} if number < 2 else {}
        servers += boot(cloud, metadata=metadata, availability_zone=f"nova:{host}", may_force_host=True, **more)
    wait_for_workflows(cloud)
    request_action(cloud, servers[3], "os-stop")
    wait_for_workflows(cloud)
    assert len(cloud.driver.list_running()) == 5
    for machine in cloud.machines.values():
        machine.devices = plan.devices
        is_shared = machine.name in (plan.sharing if plan.is_declared else plan.sharing[:1])
        modes.set_mode(
            cloud.api, service_context(overwrite=False), "host", machine.name, modes.RECOVER, shared_storage=is_shared
        )
    return servers, servers[3]


def _schedule(cloud, plan, servers):
    def later(seconds, run):
        return cloud.runner.start("later", lambda: (cloud.runner.sleep(seconds), run()), OUTSIDE)

    if plan.reboot_after is not None:
        cloud.on_fenced = lambda host: later(plan.reboot_after + 2, partial(cloud.repair, host))
    return [
        later(100, lambda: None),
        later(plan.freed_at or 0, lambda: plan.freed_at and _request(cloud, "delete", servers[5])),
        *(later(start, partial(_fail, cloud, kind, host, seconds)) for kind, host, start, seconds in plan.failures),
        *(later(at, partial(_request, cloud, name, servers[number])) for at, name, number in plan.requests),
        *(later(at, partial(_disturb, cloud, *fault)) for at, *fault in plan.conductor_faults),
    ]


def _fail(cloud, kind, host, seconds):
    runner = cloud.runner
    runner.note(current(), f"FAIL {kind} {host}")
    if kind in _OUTAGES:
        return _fail_everywhere(cloud, kind, seconds)
    if kind in _AFTER_RESPONSES:
        return _fail_after_responses(cloud, kind, host)
    if kind == "power":
        cloud.switch_off(host)
    elif kind == "killed":
        cloud.kill(host)
    elif kind == "frozen":
        cloud.processes[host].stalled_until = runner.seconds + (seconds or 300)
    else:
        setattr(cloud.machines[host], "cut" if kind == "partition" else kind, True)
    if seconds is not None or kind == "frozen":
        runner.sleep(seconds or 300)
        if kind == "power" or cloud.machines[host].on:
            cloud.repair(host)
    return None


def _fail_after_responses(cloud, kind, host):
    runner, machine = cloud.runner, cloud.machines[host]
    cloud.kill(host)
    runner.sleep(runner.random.uniform(260, 280))  # until each conductor is past its faults and its startup_delay
    for _ in range(2 if kind == "blips" else 0):
        machine.cut = True
        runner.sleep(runner.random.uniform(5, 55))
        machine.cut, machine.since = False, runner.seconds
        runner.sleep(30)
    if kind == "late power":
        cloud.switch_off(host)
        runner.sleep(30)


def _fail_everywhere(cloud, kind, seconds):
    """Cut off three hosts, which return one by one, or stop the broker or the database."""
    rack = HOSTS[:3] if kind == "rack" else ()
    for host in rack:
        cloud.machines[host].cut = True
    cloud.broker_down, cloud.database_down = kind == "broker", kind == "database"
    cloud.runner.sleep(seconds)
    cloud.broker_down = cloud.database_down = False
    for host in rack:
        cloud.repair(host)
        cloud.runner.sleep(cloud.runner.random.uniform(0, 20))


def _request(cloud, name, server):
    with suppress(KilonovaError), cloud.runner.inside(cloud.processes["api"], ApiDown):
        _REQUESTS[name](cloud, server)


def _disturb(cloud, conductor, fault, seconds):
    if fault == "stall":
        cloud.processes[conductor].stalled_until = cloud.runner.seconds + seconds
    else:
        cloud.kill(conductor)
    cloud.runner.sleep(seconds)
    while cloud.database_down:  # it would exit, and be started again
        cloud.runner.sleep(1)
    cloud.start(conductor)


def _list_latest(cloud):
    return {progress.recovery.host: progress for progress in recoveries.list_latest(cloud.api)[0]}


def _is_at_rest(cloud, host, progress):
    """Return whether nothing more will happen to a host without an operator."""
    if cloud.is_consuming(host):
        return progress is None or not progress.current
    if progress is None or not progress.current:
        return False
    status, reason = progress.recovery.status, progress.recovery.events[-1].reason
    return status in ("done", "incomplete", "responding", "reported") or "None of its protected servers" in reason


def _wait_for_recoveries(cloud):
    """Wait until each failed host is recovered. An operator switches off those that cannot be fenced."""
    end = cloud.runner.seconds + _PATIENCE_S
    while True:
        latest = _list_latest(cloud)
        # Tasks on a host that is down, but not evacuated, may wait for it.
        if all(_is_at_rest(cloud, host, latest.get(host)) for host in HOSTS) and not any(
            server.task_state and cloud.is_consuming(server.host or HOSTS[-1])
            for _, server in get_live_servers(cloud).values()
        ):
            return
        assert cloud.runner.seconds < end, f"no end: {latest}\n{live_rows(cloud.api)}"
        for host, progress in latest.items():
            if progress.recovery.status == "unfenced" and not cloud.machines[host].responds:
                cloud.switch_off(host)
                with suppress(recoveries.RecoveryConflict), preserved():
                    recoveries.give_order(cloud.api, service_context(), host, "confirm-off")
                    seen["confirmed by an operator"] += 1
        cloud.runner.sleep(3)


def _check_servers(cloud, plan, servers, stopped):
    """Assert that each protected server runs, or is named with a reason that the scenario explains."""
    latest, running, live = _list_latest(cloud), cloud.driver.list_running(), get_live_servers(cloud)
    seen.update({event.status for progress in latest.values() for event in progress.recovery.events})
    dead = {host for kind, host, _, _ in plan.failures if kind in (*_DEAD, "late power")}
    assert set(cloud.fenced) <= dead, f"fenced: {cloud.fenced}"
    assert not running.get(stopped), "a stopped server was started"
    assert live[servers[4]][1].host == FIRST, "an unprotected server was evacuated"
    is_scarce = plan.slots or (plan.sharing and set(plan.sharing[1:]) <= set(plan.broken))
    disturbed = {servers[number] for _, name, number in plan.requests if name not in ("plug",)}
    for uuid in set(servers[:4]) & live.keys():
        server = live[uuid][1]
        progress = latest.get(server.host)
        if progress is not None and progress.current and progress.recovery.status in ("done", "incomplete"):
            (member,) = (member for member in progress.servers if member.server == uuid)
            assert (member.status, bool(member.reason)) == ("stays", True), member
            assert is_scarce or server.vm_state == states.SHELVED, member
            seen["named with a reason"] += 1
        elif server.host and cloud.is_consuming(server.host) and uuid not in disturbed and server.host != FIRST:
            is_moved = server.host != SECOND or uuid != servers[2]
            expected = (states.STOPPED, None) if uuid == stopped else (states.ACTIVE, [server.host])
            assert not is_moved or (server.vm_state, running.get(uuid)) == expected, (server.vm_state, uuid, latest)
            seen["recovered"] += is_moved
        elif server.host in dead and not cloud.is_consuming(server.host):
            assert is_scarce or server.vm_state == states.SHELVED, f"{uuid} is left: {progress}"
