"""Hands hosts over one after another. After a failure, a host stays with the side that owns it at that time."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kilonova.cells.cell_databases import Cell
from kilonova.core import owners
from kilonova.core.errors import KilonovaError
from kilonova.db.queries import aggregates
from kilonova.takeover import obstacle_kinds
from kilonova.takeover.gradual import health, state
from kilonova.takeover.gradual.handover import settling, to_kilonova, to_nova
from kilonova.takeover.gradual.handover.command import Blocked, Command, describe_host
from kilonova.takeover.gradual.side_names import KILONOVA, NAMES, get_side
from kilonova.takeover.gradual.sides import Sides
from kilonova.takeover.problems import TakeoverRefused


def select(sides: Sides, names: Sequence[str], of_aggregates: Sequence[str]) -> list[str]:
    """Return some hosts, and those of aggregates, as their services spell them. Raises TakeoverRefused."""
    known, wanted = {host.lower(): host for host in sides.list_hosts()}, list(names)
    found = aggregates.list_all(sides.cells.api)
    for name in of_aggregates:
        if (aggregate := next((row for row in found if name in (row.name, row.uuid)), None)) is None:
            raise TakeoverRefused(reason=f"There is no aggregate {name}.")
        wanted += sorted(host for host in aggregate.hosts if host.lower() in known)
    if unknown := [name for name in wanted if name.lower() not in known]:
        raise TakeoverRefused(reason=f"There is no compute service on {unknown[0]}.")
    return list(dict.fromkeys(known[name.lower()] for name in wanted))


def run(command: Command, hosts: Sequence[str], side: str, *, records_only: bool = False) -> list[str]:
    """Hand hosts over, which may include `state.HOSTLESS`, and return those without an obstacle.

    It stops at a host that neither side can run. Raises TakeoverRefused, and the errors of the databases.
    """
    sides, done = command.sides, list[str]()
    cells = {host: cell for host, (_, cell) in sides.list_hosts().items()}
    with command.hold_lease():
        pending = state.list_handovers(sides.cells.api)
        if state.EVERYTHING in pending:
            raise TakeoverRefused(reason="`kilonova import finish` was interrupted. Repeat it.")
        if due := [host for host in hosts if host.lower() not in pending and _is_due(host, cells.get(host), side)]:
            involved = list({cells[host].uuid: cells[host] for host in due if host}.values())
            command.report.obstacles += (health.check_all if side == KILONOVA else health.check_nova)(sides, involved)
            command.report.warnings += health.list_warnings(sides)
        hosts = [host for host in hosts if host not in due or not command.report.obstacles]
        for host in sorted(hosts, key=lambda host: host.lower() not in pending):
            cell = cells.get(host)
            is_done = _attempt(command, host, lambda: _change(command, host, cell, side, records_only))  # noqa: B023
            if not (command.dry_run or _attempt(command, host, lambda: settling.settle(command, host, cell))):  # noqa: B023
                break
            done += [host] if is_done else []
    return done


def _is_due(host: str, cell: Cell | None, side: str) -> bool:
    return cell is None or get_side(settling.read_service(cell, host).owner) != side


def _change(command: Command, host: str, cell: Cell | None, side: str, records_only: bool) -> None:
    is_pending = host.lower() in state.list_handovers(command.sides.cells.api)
    if is_pending and not command.dry_run and (cell is None or records_only):
        settling.settle(command, host, cell)
    if not _is_due(host, cell, side):
        command.say(f"host {host}: it is {NAMES[side]}'s")
        if is_pending and not command.dry_run:
            settling.save(command, host, side)
    elif records_only:
        to_nova.update_records(command, host, [cell] if cell else command.sides.list_cells())
    elif cell is None:
        (to_nova.hand_back_hostless if side == owners.NOVA else to_kilonova.hand_over_hostless)(command)
    else:
        (to_nova.hand_back if side == owners.NOVA else to_kilonova.hand_over)(command, host, cell)


def _attempt(command: Command, host: str, step: Callable[[], None]) -> bool:
    try:
        step()
    except Blocked as error:
        command.report.obstacles += error.obstacles
    except KilonovaError as error:
        command.report.obstacles.append(obstacle_kinds.HOST.of(describe_host(host), error.text))
    else:
        return True
    return False
