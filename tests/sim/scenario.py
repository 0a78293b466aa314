"""The scenario of a run: concurrent user requests and injected faults, all derived from the seed."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from kilonova.compute.servers import lock_and_reset
from kilonova.compute.servers.actions import ROWS
from kilonova.compute.servers.lookup import find
from kilonova.core import ids
from kilonova.core.context import Context, from_message, preserved, service_context
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.workflows.moves.live_migration_steps import CONTROL_EVENTS
from tests.sim.cloud import COMMIT, CONDUCTORS, FaultRates, SimulatedCloud
from tests.sim.hypervisors import EFFECT
from tests.sim.thread_scheduler import Process, Worker
from tests.workflows import move_requests
from tests.workflows.live_migration_scenarios import control_migration, migrate_live
from tests.workflows.scenarios import (
    attach,
    attach_interface,
    boot,
    create_backup,
    create_image,
    detach,
    detach_interface,
    from_volume,
    rebuild,
    remove,
    request_action,
    restore,
    server_group,
    soft_delete,
)

OUTSIDE: Final = Process("outside")
"""Whoever starts processes again, and users: no part of the cloud."""
POWER: Final = (
    "os-stop", "os-start", "pause", "unpause", "suspend", "resume", "reboot-soft", "reboot-hard", "reboot-hard",
)  # fmt: skip
_TROUBLED: Final = ("network", "volume", "placement")


class ApiDown(Unavailable):
    """The process that took the request was killed."""

    code, message = "api_down", "The API does not answer."


@dataclass(frozen=True, slots=True)
class FaultTiming:
    """The time of a fault, as the n-th yield point of a kind in the scenario, and its duration in seconds."""

    kind: str
    number: int
    seconds: float


@dataclass(frozen=True, slots=True)
class Plan:
    """The scenario of one seed.

    users: each user's requests by name, with the delay before each. kills: when the running process is killed, and how
    long it stays down. stalls: when it is suspended. away: services that become unreachable, when, and for how long.
    """

    seed: int
    conductors: tuple[str, ...]
    restless: float
    users: tuple[tuple[tuple[str, float], ...], ...]
    troubles: FaultRates
    kills: tuple[FaultTiming, ...] = ()
    stalls: tuple[FaultTiming, ...] = ()
    away: tuple[tuple[str, float, float], ...] = ()


_REQUESTS: Final = (
    "power", "power", "power", "create", "attach", "detach", "plug", "unplug", "delete", "reset",
)  # fmt: skip
KEEPING: Final = 100_000
"""From this seed on, users delete servers where these are kept for some time, and restore them."""
_KEPT: Final = ("keep", "keep", "restore", "restore", "power", "plug", "delete", "reset")
LIVE: Final = range(30_000, 40_000)
"""With these seeds servers are live-migrated, which takes some seconds."""
_LIVE: Final = ("live", "live", "live", "live", "steer", "steer", "power", "attach", "plug", "delete", "reset")
MOVING: Final = range(40_000, 50_000)
"""With these seeds servers are resized, migrated, shelved, evacuated and rebuilt."""
_MOVING: Final = ("move",) * 9 + ("power", "attach", "detach", "plug", "delete", "reset")
IMAGING: Final = range(50_000, KEEPING)
"""With these seeds users take snapshots and backups, and the image service is the one that goes away."""
_IMAGES: Final = ("image", "image", "backup", "backup", "power", "delete", "reset")
_MOST: Final = {COMMIT: 120, EFFECT: 8}
"""So many points of each kind most stories have."""


def build_plan(seed: int, lost_answers: float = 0.0) -> Plan:
    """Return the scenario of a seed. A third of the seeds inject no faults and test only interleavings.

    Each seed uses only a few kinds of requests, so that they collide more often.

    lost_answers: see `FaultRates`. Zero by default, because a volume that is being detached then stays attached to a
    server whose guest has lost it.
    """
    chance = random.Random(f"plan {seed}")
    kinds = list(_KEPT) if seed >= KEEPING else chance.sample(_REQUESTS, chance.randint(2, 3))
    kinds, troubled = (list(_IMAGES), ["images"]) if seed in IMAGING else (kinds, list(_TROUBLED))
    kinds = list(_LIVE) if seed in LIVE else kinds
    kinds = list(_MOVING) if seed in MOVING else kinds

    def request() -> tuple[str, float]:
        return chance.choice(kinds), chance.choice((0.0, 0.0, 0.0, 0.02, 0.3, 4.0))

    users = tuple(tuple(request() for _ in range(chance.randint(2, 4))) for _ in range(chance.randint(2, 3)))
    conductors = CONDUCTORS[: chance.choice((1, 1, 2))]
    restless = chance.choice((0.1, 0.3, 0.6, 0.9))
    slow = chance.choice((0.0, 0.5, 0.5))
    if seed % 3 == 0:
        return Plan(seed, conductors, restless, users, FaultRates(slow_commands=slow, late_casts=slow))

    def moments(most: int) -> tuple[FaultTiming, ...]:
        found = []
        for _ in range(chance.randint(0, most)):
            kind = chance.choice((COMMIT, EFFECT, EFFECT))
            found.append(FaultTiming(kind, chance.randint(1, _MOST[kind]), chance.uniform(0.1, 40.0)))
        return tuple(found)

    troubles = FaultRates(
        lost_casts=chance.choice((0.0, 0.0, 0.2)),
        doubled_casts=chance.choice((0.0, 0.0, 0.2)),
        late_casts=slow,
        lost_answers=lost_answers,
        failing_commands=chance.choice((0.0, 0.0, 0.15, 0.8)),
        slow_commands=slow,
    )
    away = tuple(
        (chance.choice(troubled), chance.uniform(0.0, 5.0), chance.uniform(0.1, 20.0))
        for _ in range(chance.choice((0, 0, 1)))
    )
    return Plan(seed, conductors, restless, users, troubles, kills=moments(3), stalls=moments(1), away=away)


class Users:
    """The simulated users, who share their servers and volumes."""

    def __init__(self, cloud: SimulatedCloud, seed: int) -> None:
        self._cloud, self._chance = cloud, random.Random(f"users {seed}")
        self._volumes = sorted(cloud.own_volumes)
        self._servers = boot(cloud, devices=from_volume(False, flagged=False, volume_id=self._volumes[0]))
        self._group = ""

    def behave(self, requests: Sequence[tuple[str, float]]) -> None:
        """One user's requests, one after another. Many are refused, and that is fine."""
        for name, wait in requests:
            if wait:
                self._cloud.runner.sleep(wait)
            with suppress(KilonovaError):
                self._ask(name)

    def _ask(self, name: str) -> None:
        action = self._create if name == "create" or not self._servers else partial(self._change, name)
        with self._cloud.runner.inside(self._cloud.processes["api"], ApiDown):
            action()

    def _create(self) -> None:
        options: dict[str, Any] = {}
        kind = self._chance.randrange(6)
        if kind == 0:
            options["devices"] = from_volume()
        elif kind == 1:
            flagged = self._chance.random() < 0.5
            options["devices"] = from_volume(False, flagged=flagged, volume_id=self._chance.choice(self._volumes))
        elif kind == 2:
            self._group = self._group or server_group(self._cloud)
            options["hints"] = {"group": self._group}
        elif kind == 3:
            options["networks"] = "none"
        self._servers += boot(self._cloud, self._chance.choice((1, 1, 2)), **options)

    def _change(self, name: str) -> None:
        known = len(self._servers)
        server = self._servers[min(self._chance.randrange(known), self._chance.randrange(known))]  # mostly the same
        changes: dict[str, Callable[[], object]] = {
            "power": lambda: self._power(server),
            "attach": lambda: attach(self._cloud, server, self._chance.choice(self._volumes)),
            "detach": lambda: self._detach(server),
            "image": lambda: create_image(self._cloud, server),
            "backup": lambda: create_backup(self._cloud, server),
            "live": lambda: migrate_live(self._cloud, server),
            "steer": lambda: control_migration(self._cloud, server, self._chance.choice(CONTROL_EVENTS)),
            "move": lambda: self._move(server),
            "plug": lambda: attach_interface(self._cloud, server),
            "unplug": lambda: detach_interface(self._cloud, server),
            "delete": lambda: remove(self._cloud, server, _request(self._cloud)),
            "keep": lambda: soft_delete(self._cloud, server),
            "restore": lambda: restore(self._cloud, server),
            "reset": lambda: _reset(self._cloud, server, self._chance.choice(("active", "error"))),
        }
        changes[name]()

    def _detach(self, server: str) -> None:
        """One of the users' own volumes, if the server has any."""
        with preserved():
            attached = find(self._cloud.api, self._cloud.context, server).server.attachments
        has = [one["id"] for one in attached if one["id"] in self._volumes]
        detach(self._cloud, server, self._chance.choice(has or self._volumes))

    def _move(self, server: str) -> None:
        """A move that the server's state allows."""
        with preserved():
            found = find(self._cloud.api, self._cloud.context, server).server
        by_state: dict[str, Sequence[Callable[[SimulatedCloud, str], object]]] = {
            "resized": (move_requests.confirm, move_requests.revert),
            "shelved": (move_requests.offload, move_requests.unshelve),
            "shelved_offloaded": (move_requests.unshelve,),
        }
        others = (
            move_requests.resize,
            move_requests.resize_on_its_host,
            move_requests.migrate,
            move_requests.shelve,
            rebuild,
            _evacuate,
        )
        self._chance.choice(by_state.get(found.vm_state, others))(self._cloud, server)

    def _power(self, server: str) -> None:
        """Something that the server's state allows."""
        with preserved():
            found = find(self._cloud.api, self._cloud.context, server).server
        able = [name for name in POWER if found.vm_state in ROWS[name].vm_states]
        if found.task_state is not None:
            able = [name for name in able if found.task_state in ROWS[name].tasks]
        request_action(self._cloud, server, self._chance.choice(able or POWER))


def _request(cloud: SimulatedCloud) -> Context:
    """The user, in a request of its own."""
    return from_message(cloud.context.to_message() | {"request_id": ids.new_request_id()}, overwrite=False)


def _evacuate(cloud: SimulatedCloud, server: str) -> None:
    """An administrator forces the server's host down for this one request."""
    with preserved():
        move_requests.force_down(cloud, host := find(cloud.api, cloud.context, server).server.host)
    cloud.runner.start("operator", partial(_force_up, cloud, host), OUTSIDE)
    move_requests.evacuate(cloud, server)


def _force_up(cloud: SimulatedCloud, host: str | None) -> None:
    cloud.runner.sleep(0.5)
    move_requests.force_down(cloud, host, down=False)


def _reset(cloud: SimulatedCloud, server: str, state: str) -> None:
    """As an administrator. He does not call a server active that has never been."""
    with preserved():
        ctx = service_context()
        found = find(cloud.api, ctx, server)
        if found.server.launched_at is not None:
            lock_and_reset.reset(cloud.api, ctx, found, state)


# -- what breaks -------------------------------------------------------------------------------------------------------


def schedule_faults(cloud: SimulatedCloud, plan: Plan) -> None:
    """Schedule the plan's faults."""
    cloud.troubles = plan.troubles
    for moments, fault in ((plan.kills, _kill), (plan.stalls, _stall)):
        for moment in moments:
            number = cloud.runner.counts[moment.kind] + moment.number
            cloud.runner.at[moment.kind, number] = partial(fault, cloud, moment)
    for service, after, seconds in plan.away:
        cloud.runner.start("trouble", partial(_start_outage, cloud, service, after, seconds), OUTSIDE)


def _running(cloud: SimulatedCloud, worker: Worker) -> str | None:
    """The cloud's process for which a thread works; None for one of the users' own or an outside service's."""
    return next((one.name for one in reversed(worker.processes) if cloud.processes.get(one.name) is one), None)


def _kill(cloud: SimulatedCloud, moment: FaultTiming, worker: Worker) -> None:
    name = _running(cloud, worker)
    if name is None:
        return
    cloud.runner.note(worker, f"KILL {name} for {moment.seconds:.1f} s")
    cloud.kill(name)

    def come_back() -> None:
        cloud.runner.sleep(moment.seconds)
        cloud.start(name)

    cloud.runner.start("restart", come_back, OUTSIDE)


def _stall(cloud: SimulatedCloud, moment: FaultTiming, worker: Worker) -> None:
    name = _running(cloud, worker)
    if name is not None:
        cloud.runner.note(worker, f"STALL {name} for {moment.seconds:.1f} s")
        cloud.processes[name].stalled_until = cloud.runner.seconds + moment.seconds


def _start_outage(cloud: SimulatedCloud, service: str, after: float, seconds: float) -> None:
    away = cloud.troubles.away  # not that of the time after the story
    cloud.runner.sleep(after)
    away.add(service)
    cloud.runner.sleep(seconds)
    away.discard(service)
