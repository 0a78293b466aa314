"""Reconciler of quota usage: corrects the usage counters in the API database from the instance mappings.

Kilonova changes both in one transaction. They differ if something else has changed the database, or during an upgrade,
while processes of an older release create and delete servers. One query compares both in the same snapshot, so a
difference cannot be a request in progress, and is repaired immediately.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from kilonova.compute.api_context import ApiContext
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.db.queries import quota_usage


def find(api: ApiContext, _state: ReconcilerState) -> Iterator[Finding]:
    """Yield a problem to repair for each project whose recorded quota usage is wrong."""
    with api.cells.api.read() as connection:
        projects = {row.project_id for row in quota_usage.find_drift(connection)}
    for project in sorted(projects):
        text = f"What project {project} uses was not recorded correctly; the sum of its servers is"
        yield Finding(project, text, partial(_correct, api, project), grace=0)


def _correct(api: ApiContext, project: str) -> bool:
    with api.cells.api.write() as connection:
        return bool(quota_usage.repair(connection, project))
