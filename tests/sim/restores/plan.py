"""The scenario of one seed of restores: when users act, when the backup is taken and restored, and which hosts fail."""

import random
from dataclasses import dataclass

from kilonova.virt.simulated.settings import generate_host_names
from tests.sim.cloud import COMMIT, CONDUCTORS
from tests.sim.hypervisors import EFFECT

HOSTS = tuple(generate_host_names(4))
DATABASES = {
    "api": ("api",),
    "cells": ("cell0", "cell1"),
    "placement": ("placement",),
    "network": ("network",),
    "volumes": ("volumes",),
    "images": ("images",),
}
"""What can be restored alone, in the order in which the manual dumps it."""
_OWN = ("api", "cells", "placement")
_MOVES = ("live", "resize", "migrate", "confirmResize", "revertResize", "shelve", "unshelve")
_STARTS = ("reboot-hard", "os-start", "confirmResize", "revertResize", "unshelve", "rebuild", "attach-volume")
_DELAYS = (0, 0, 0, 0, 0, 0, 2, 2, 10, 35, 35, 80, 220)


@dataclass(frozen=True)
class Moment:
    """The n-th yield point of a kind after a request is sent, or else the end of the pause that follows the request."""

    request: int
    kind: str = COMMIT
    number: int = 10**9


@dataclass(frozen=True)
class HostFailure:
    """A failure of a host that has a guest of the latest request's server.

    kind: "power", "lost" (for good), "agent", or "agents" (of all such hosts).
    """

    moment: Moment
    kind: str
    seconds: float


@dataclass(frozen=True)
class Plan:
    """The scenario of one seed.

    pauses: the seconds after each request; None waits for its end. preferred: the likely names of each request.
    dump_gap: seconds between the dumps of databases. age: seconds that pass at once between backup and restore.
    restore: when the processes are stopped for it. None if they keep running, and `lag` seconds of commits are lost.
    returns: after how many seconds each stopped process starts again. patience: seconds until an operator acts.
    """

    seed: int
    conductors: tuple
    restless: float
    slow_commands: float
    shelved_offload_time: int
    pauses: tuple
    preferred: tuple
    backup: Moment
    dump_gap: float
    age: float
    restore: Moment | None
    lag: float
    databases: tuple
    returns: dict
    failures: tuple
    patience: float


def build_plan(seed):
    chance = random.Random(f"restores {seed}")
    conductors = CONDUCTORS[: chance.choice((1, 1, 1, 2))]
    backup = chance.randint(0, 2)
    restore = backup + chance.randint(1, 5)
    count = restore + 1 + chance.randint(0, 4)
    is_failover = chance.random() < 0.2
    agents = chance.choice((HOSTS, HOSTS, (), chance.sample(HOSTS, 2)))
    together = chance.choice((None, None, chance.choice(_DELAYS)))
    returns = {name: chance.choice(_DELAYS[:-1]) if chance.random() < 0.3 else 0 for name in ("api", "scheduler")}
    returns |= {name: chance.choice(_DELAYS) if chance.random() < 0.4 else 0 for name in conductors}
    returns |= {host: chance.choice(_DELAYS) if together is None else together for host in agents}
    failures = tuple(_choose_failure(chance, count) for _ in range(chance.choice((0, 0, 1, 1, 1, 2, 3))))
    preferred = [chance.choice(((), _STARTS if number > restore else _MOVES)) for number in range(count)]
    preferred[backup] = chance.choice(((), _MOVES, _MOVES, ("create",)))
    for failure in failures:
        preferred[failure.moment.request] = chance.choice((preferred[failure.moment.request], _MOVES))
    pauses = [chance.choice((None,) * 8 + (0.05, 2.0, 25.0)) for _ in range(restore)]
    pauses += [chance.choice((None, None, None, 2.0, 25.0, 100.0)) for _ in range(restore, count)]
    return Plan(
        seed,
        conductors,
        restless=chance.choice((0.1, 0.3, 0.7)),
        slow_commands=chance.choice((0.0, 0.0, 0.3)),
        shelved_offload_time=chance.choice((0, 0, -1)),
        pauses=tuple(pauses),
        preferred=tuple(preferred),
        backup=_choose_moment(chance, backup, at_rest=0.0 if is_failover else 0.4),
        dump_gap=0.0 if is_failover else chance.choice((0.0, 0.0, 0.0, 0.03)),
        age=chance.choice((0, 0, 3600, 10**6)),
        restore=None if is_failover else _choose_moment(chance, restore, at_rest=0.6),
        lag=chance.choice((0.01, 0.1, 1.0, 2.0)),
        databases=_choose_databases(chance, is_failover),
        returns={} if is_failover else {name: delay * chance.uniform(1, 1.2) for name, delay in returns.items()},
        failures=failures,
        patience=chance.choice((5, 20, 70)),
    )


def _choose_moment(chance, request, at_rest):
    if chance.random() < at_rest:
        return Moment(request)
    kind, most = chance.choice(((COMMIT, 12), (COMMIT, 60), (EFFECT, 3), (EFFECT, 10)))
    return Moment(request, kind, chance.randint(1, most))


def _choose_databases(chance, is_failover):
    every = tuple(DATABASES)
    if is_failover:
        return chance.choice((("cells",), ("cells",), _OWN, every, (chance.choice(every),)))
    some = tuple(name for name in every if chance.random() < 0.5)
    return chance.choice((_OWN, _OWN, _OWN, every, every, some, some, some, ("cells",), ()))


def _choose_failure(chance, count):
    kind = chance.choice(("power", "power", "power", "agent", "agent", "agents", "lost"))
    moment = _choose_moment(chance, chance.randrange(count), at_rest=0.2)
    return HostFailure(moment, kind, chance.choice((3, 30, 100, 200)) * chance.uniform(1, 1.3))
