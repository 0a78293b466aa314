"""Describes a shared cloud for `kilonova import status`."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterator, Sequence

import sqlalchemy as sa

from kilonova.core.errors import KilonovaError
from kilonova.core.humanize import format_count
from kilonova.core.owners import NOVA
from kilonova.db.cell_schema import instances
from kilonova.takeover.gradual import conflicts, health, state
from kilonova.takeover.gradual.side_names import KILONOVA, NAMES, get_other, get_side
from kilonova.takeover.gradual.sides import Sides

_I = instances.c
_COUNTS = sa.select(_I.host, _I.owner, sa.func.count()).where(_I.deleted == sa.false()).group_by(_I.host, _I.owner)


def describe(sides: Sides) -> Iterator[str]:
    """Yield a line for each host, and for each problem."""
    counts: Counter[tuple[str, str]] = Counter()
    for cell in sides.cells.list_all():
        with cell.database.read() as connection:
            for host, owner, count in connection.execute(_COUNTS):
                counts[(host or state.HOSTLESS).lower(), get_side(owner)] += count
    handovers = state.list_handovers(sides.cells.api)
    for host, (service, _) in sorted(sides.list_hosts().items()):
        side, handover = get_side(service.owner), handovers.get(host.lower())
        pending = f", being handed to {NAMES[handover.side]}" if handover else ""
        yield f"{host}: {NAMES[side]}, {format_count(counts[host.lower(), side], 'server')}{pending}"
    yield "Servers without a host: " + ", ".join(
        f"{name} {counts[state.HOSTLESS, side]}" for side, name in NAMES.items()
    )
    yield from list_problems(sides)


def list_problems(sides: Sides) -> list[str]:
    """Return the services that fail, the options that do not fit, and the conflicts, each with its remedy."""
    try:
        found = [("Problem", row) for row in health.check_all(sides, list(sides.cells))]
        found += [("Conflict", row) for row in conflicts.find(sides)]
    except KilonovaError as error:
        return [f"Problem: Nova's side cannot be checked. {error.text}"]
    return [
        *(f"{kind}: {row.subject}: {row.problem} {row.remedy}" for kind, row in found),
        *health.list_warnings(sides),
    ]


def find_next_step(sides: Sides, options: Sequence[str]) -> tuple[str, str]:
    """Return the next step as a sentence, and its command. options: those that name Kilonova's files."""

    def to(side: str, host: str) -> str:
        return shlex.join(("kilonova", "handover", f"to-{side}", *options, host or "--hostless"))

    finish = shlex.join(("kilonova", "import", "finish", *options))
    for host, side, _ in state.list_handovers(sides.cells.api).values():
        if host == state.EVERYTHING:
            return "Nova's side refuses changes. Unless this command runs, repeat it:", finish
        text = "Servers refuse changes during a handover. Unless its command runs,"
        return f"{text} turn it back with `to-{get_other(side)}`, or repeat it:", to(side, host)
    if any(health.check_front(sides)):
        return (
            "Put Kilonova's API and metadata service in the place of Nova's, and start its conductors and schedulers.",
            "",
        )
    if hosts := sorted(host for host, (service, _) in sides.list_hosts().items() if service.owner == NOVA):
        return "Remove any problems above, and hand a host over, first with --dry-run:", to(KILONOVA, hosts[0])
    return "Nova has no host left. End the takeover, after which only an export leads back:", finish
