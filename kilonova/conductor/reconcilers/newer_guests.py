"""Reconciler of the guests that are newer than a restored backup. An operator makes them servers again."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from kilonova.compute.api_context import ApiContext
from kilonova.conductor.reconcilers.findings import NEWER_THAN_BACKUP, Finding
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.conductor.restores import catch_up
from kilonova.db.queries import stray_guests
from kilonova.db.queries.stray_guests import StrayGuest
from kilonova.workflows.evidence import history


def find(api: ApiContext, _state: ReconcilerState) -> Iterator[Finding]:
    """Yield a repair for each server that only its hosts know."""
    strays: dict[str, StrayGuest] = {}
    for cell in api.cells:
        with cell.database.read() as connection:
            strays |= {stray.guest_uuid: stray for stray in stray_guests.list_all(connection)}
    for uuid in sorted(strays.keys() - history.find_servers(api, strays).keys()):
        stray = strays[uuid]
        place = f"was shelved from host {stray.host}" if stray.offloaded else f"has a guest on host {stray.host}"
        text = (
            f"Server {uuid} ({stray.display_name}) of project {stray.project_id} is in no database, but {place}."
            " Repair: make it a server again"
        )
        yield Finding(f"newer {uuid}", text, partial(_adopt, api, uuid), grace=0, hold=NEWER_THAN_BACKUP)


def _adopt(api: ApiContext, uuid: str) -> bool:
    return bool(catch_up.follow(api, [uuid], adopt=True))
