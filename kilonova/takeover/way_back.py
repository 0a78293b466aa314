"""The way back to Nova: which one applies, and the operator's commands that freeze the cloud or give it up."""

from __future__ import annotations

from typing import Any, Final

import sqlalchemy as sa

from kilonova.cells.cell_databases import Cells
from kilonova.core import json
from kilonova.db.queries import takeover
from kilonova.db.queries import way_back as stored
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.takeover import baseline, records
from kilonova.takeover.problems import TakeoverRefused

_EXPORT: Final = "The way back is `kilonova export nova`"
_FROZEN: Final = " The API accepts changes only from administrators until `kilonova export unfreeze`."
_BY_PHASE: Final = {
    None: "There is no Nova to go back to, but `kilonova export nova` can fill the databases of a new one.",
    takeover.COPYING: "Nova's databases are untouched. To go back, drop Kilonova's.",
    takeover.SHARED: "The way back is `kilonova handover to-nova`, for each host and with --hostless.",
    takeover.EXPORTED: "The way back has been taken.",
}
_HOST_FACTS = sa.select(records.facts.c.value).where(records.facts.c.name.startswith(records.HOST_PREFIX))


def begin(connection: Connection) -> None:
    """Mark a new takeover, whose API refuses what an export cannot convert. connection: to the API database."""
    stored.update(connection, state=stored.KEPT)


def record_baseline(cells: Cells) -> None:
    """Store what tells later whether anything has changed. Call it after the last pass, and before the switch."""
    digests, version = baseline.compute_digests(cells), find_service_version(cells)
    with cells.api.write() as connection:
        stored.update(connection, baseline=json.dump_str(digests), service_version=version)


def find_service_version(cells: Cells) -> int | None:
    """Return the service version of Nova's oldest host."""
    versions = []
    for cell in cells:
        with cell.database.connect_for_inspection() as connection:
            facts = connection.scalars(_HOST_FACTS) if records.exist(connection) else ()
            versions += [json.loads(text)["version"] for text in facts]
    return min(filter(None, versions), default=None)


def describe(cells: Cells) -> str:
    """Return sentences that say which way back applies now."""
    phase, state = takeover.get_phase(cells.api), stored.get(cells.api)
    if phase is None or phase in _BY_PHASE:
        return _BY_PHASE[phase]
    return _choose(cells, phase, state) + (_FROZEN if state.frozen else "")


def _choose(cells: Cells, phase: str, state: stored.WayBack) -> str:
    if state.state == stored.GIVEN_UP:
        return "The way back was given up. An export may lose what Nova cannot store."
    if phase == takeover.FINISHED:
        return f"{_EXPORT}, because the takeover is finished."
    if state.baseline is None:
        return f"{_EXPORT}, because Nova's databases may be outdated."
    before, now = json.loads(state.baseline), baseline.compute_digests(cells)
    if changed := sorted(kind for kind in now if now[kind] != before.get(kind)):
        return f"{_EXPORT}, because these have changed since the switch: {', '.join(changed)}."
    return (
        "No request has changed anything since the switch. The way back is to start Nova on its own databases, if this"
        " still holds after Kilonova's services have stopped. Then drop Kilonova's databases, which become outdated."
    )


def give_up(api: Database) -> None:
    """Let the API accept what an export cannot convert. Raises TakeoverRefused."""
    _update(api, state=stored.GIVEN_UP, frozen=False)


def set_frozen(api: Database, *, frozen: bool) -> None:
    """Let the API refuse, or accept again, the changes of users other than administrators. Raises TakeoverRefused."""
    _update(api, frozen=frozen)


def _update(api: Database, **values: Any) -> None:
    if takeover.get_phase(api) not in (takeover.SWITCHED, takeover.FINISHED):
        raise TakeoverRefused(reason="This needs a cloud that Kilonova has taken over from Nova, and runs now.")
    with api.write() as connection:
        stored.update(connection, **values)
