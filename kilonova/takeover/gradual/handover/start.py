"""Turns a copy of Nova's databases into a shared cloud, in which Nova owns everything."""

from __future__ import annotations

from collections.abc import Callable

from kilonova.cells.cell_databases import Cells
from kilonova.core import clock
from kilonova.core.owners import NOVA
from kilonova.db.queries import takeover
from kilonova.db.queries import way_back as stored
from kilonova.takeover import obstacle_kinds, ownership, records, target, way_back
from kilonova.takeover.gradual import state
from kilonova.takeover.gradual.handover import id_ranges
from kilonova.takeover.importing import last_pass
from kilonova.takeover.problems import Report, TakeoverRefused


def share(cells: Cells, copy: Callable[[], Report]) -> Report:
    """Run a pass, and share the cloud unless the report has obstacles. Raises TakeoverRefused, and what `copy` does."""
    if target.check_api(cells.api):
        raise TakeoverRefused(reason=target.NO_COPY)
    databases = [cell.database for cell in cells.list_all()]
    if any(database.url.get_backend_name() == "sqlite" for database in databases):
        raise TakeoverRefused(reason="A shared cloud needs PostgreSQL or MariaDB for Kilonova's cells.")
    started, found = clock.utcnow(), copy().without_leftovers()
    blocking = [row for row in found.obstacles if row.kind in obstacle_kinds.OF_WHOLE_CLOUD]
    report = Report(
        found.copied, obstacles=[*blocking, *last_pass.check_comparison(cells.api)], warnings=found.warnings
    )
    if report.obstacles:
        return report
    state.prepare(cells.api, started)
    for database in databases:
        id_ranges.separate(database)
        with database.write() as connection:
            records.write_fact(connection, records.LOCK, True)
            ownership.set_all(connection, NOVA)
    version = way_back.find_service_version(cells)
    with cells.api.write() as connection:
        records.write_fact(connection, records.PLACEMENT, False)
        stored.update(connection, service_version=version)
        takeover.set_phase(connection, takeover.SHARED)
    return report
