"""The last pass of an import, after which Kilonova runs the cloud, and the end of a takeover."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from kilonova.cells.cell_databases import Cells
from kilonova.clients.rest import Transport, TransportError
from kilonova.db.queries import services, takeover
from kilonova.db.queries.hosts import COMPUTE
from kilonova.http.read_only import READ_ONLY_HEADER
from kilonova.sql.engine import Database
from kilonova.takeover import obstacle_kinds, ownership, records, way_back
from kilonova.takeover.activity import ActivityWatch
from kilonova.takeover.problems import Obstacle, Report, TakeoverRefused

_COMPARE = "Run `kilonova import compare` while Nova's API runs."


def check_comparison(api: Database) -> Iterator[Obstacle]:
    """Yield an obstacle unless the latest comparison has passed."""
    comparison: dict[str, Any] | None = records.read_fact(api, records.COMPARISON)
    if comparison is None:
        yield obstacle_kinds.COMPARISON.of("comparison", "The copy has not been compared with Nova.", _COMPARE)
    elif comparison["unexplained"]:
        problem = f"It has {comparison['unexplained']} unexplained differences."
        yield obstacle_kinds.COMPARISON.of("comparison", problem, f"Remove or accept them. {_COMPARE}")


def find_unmet_conditions(api: Database, transport: Transport, *, replaces_placement: bool) -> Iterator[Obstacle]:
    """Yield an obstacle unless the latest comparison has passed, and the APIs that are replaced have stopped since."""
    yield from check_comparison(api)
    if (comparison := records.read_fact(api, records.COMPARISON)) is None:
        return
    apis = [("Nova", url) for url in comparison["nova_urls"]]
    for name, url in apis + ([("Placement", comparison["placement_url"])] if replaces_placement else []):
        if _is_responding(transport, url):
            yield obstacle_kinds.RUNNING.of(
                name, f"Its API still responds at {url}.", "Stop it: it sends no heartbeats, but it writes."
            )


def _is_responding(transport: Transport, url: str) -> bool:
    """Return whether something other than Kilonova's read-only API, or a proxy without a back end, responds."""
    try:
        status, headers, _ = transport.send("GET", url, {}, None)
    except TransportError:
        return False
    return status < 500 and READ_ONLY_HEADER.lower() not in headers


def switch(cells: Cells, watch: ActivityWatch, copy: Callable[[], Report]) -> Report:
    """Run a pass, and make the copy writable unless the report has obstacles, or a host is not checked."""
    report = copy()
    report.obstacles += watch.finish()
    problem = "It has sent no result of a check."
    report.obstacles += [obstacle_kinds.HOST_CHECK.of(f"host {host}", problem) for host in report.unchecked_hosts]
    if not report.obstacles:
        for cell in cells.list_all():
            if records.read_fact(cell.database, records.LOCK):  # `kilonova handover start` was interrupted
                with cell.database.write() as connection:
                    ownership.set_all(connection, None)
        way_back.record_baseline(cells)
        with cells.api.write() as connection:
            takeover.set_phase(connection, takeover.SWITCHED)
    return report


def list_awaited_hosts(cells: Cells) -> list[str]:
    """Return the hosts that no agent has adopted, except those that the last pass has set aside."""
    set_aside = (records.read_fact(cells.api, records.LAST_REPORT) or {}).get("set_aside", ())
    return sorted(host for host, adopted in list_hosts(cells).items() if not adopted and host not in set_aside)


def list_hosts(cells: Cells) -> dict[str, bool]:
    """Return for each host whether an agent has adopted it."""
    hosts: dict[str, bool] = {}
    for cell in cells:
        with cell.database.read() as connection:
            hosts |= {row.host: row.agent is not None for row in services.list_services(connection, binary=COMPUTE)}
    return hosts


def finish(cells: Cells, *, without_hosts: bool) -> None:
    """End the takeover: reconcilers repair. Raises TakeoverRefused before the switch, or if a host is missing."""
    if takeover.is_copy(cells.api) or takeover.get_phase(cells.api) is None:
        raise TakeoverRefused(reason="The switch has not been made: run `kilonova import nova --final` first.")
    if not without_hosts and (missing := list_awaited_hosts(cells)):
        raise TakeoverRefused(
            reason=f"No agent has adopted {', '.join(missing)}. Start their agents, or finish with --without-hosts and"
            " start them later."
        )
    with cells.api.write() as connection:
        takeover.set_phase(connection, takeover.FINISHED)
