"""Quota limits of projects: the service's defaults, overridden by quota classes and per-project values."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from functools import partial

from kilonova.core.data_classes import dataclass
from kilonova.embedded.database_access import Rows, transact
from kilonova.embedded.project_usage import ProjectUsage
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

LOG = logging.getLogger(__name__)

UNLIMITED = -1
DEFAULT_CLASS = "default"
"""The quota class of every project."""


@dataclass(frozen=True)
class ProjectLimits:
    """The stored quota limits of one service's projects.

    rows: a table with the columns `project_id` and `limits` (a map), and a row for each project whose quota has been
        checked.
    classes: a table with the columns `name` and `limits`, for services with quota classes.
    """

    rows: Rows
    defaults: Mapping[str, int]
    usage: ProjectUsage
    classes: Rows | None = None

    def get_class_limits(self, c: Connection, name: str = DEFAULT_CLASS) -> dict[str, int]:
        """Return the limits of a quota class; the class `default` applies to projects without their own limits."""
        row = self.classes.get(c, name) if self.classes else None
        return {**self.defaults, **(row["limits"] if row else {})}

    def change_class(self, c: Connection, name: str, updates: Mapping[str, int]) -> dict[str, int]:
        """Update some limits of a quota class and return all of its limits.

        Raises Duplicate if a concurrent request created the class first.
        """
        assert self.classes is not None, "the service has no quota classes"
        row = self.classes.get(c, name, lock=True)
        limits = {**(row["limits"] if row else {}), **updates}
        if row is None:
            self.classes.insert(c, {"name": name, "limits": limits})
        else:
            self.classes.update(c, name, {"limits": limits})
        return {**self.defaults, **limits}

    def get_limits(self, c: Connection, project: str) -> dict[str, int]:
        """Return a project's effective quota limits."""
        row = self.rows.get(c, project)
        return {**self.get_class_limits(c), **(row["limits"] if row else {})}

    def lock_limits(self, c: Connection, project: str) -> dict[str, int]:
        """Lock a project's quota row until the transaction ends, and return its effective limits.

        Raises Duplicate if a concurrent request created the row first; `store.transact` then retries.
        """
        row = self.rows.get(c, project, lock=True)
        if row is None:
            self.rows.insert(c, {"project_id": project, "limits": {}})
        return {**self.get_class_limits(c), **(row["limits"] if row else {})}

    def change(self, c: Connection, project: str, updates: Mapping[str, int]) -> dict[str, int]:
        """Update some of a project's quota limits and return all of its limits.

        Raises Duplicate if a concurrent request created the project's row first.
        """
        row = self.rows.get(c, project)
        limits = {**(row["limits"] if row else {}), **updates}
        if row is None:
            self.rows.insert(c, {"project_id": project, "limits": limits})
        else:
            self.rows.update(c, project, {"limits": limits})
        return {**self.get_class_limits(c), **limits}

    def correct_usage(self, database: Database) -> int:
        """Recompute quota usage counters from the actual resources; return the number of corrected projects.

        The service changes a resource and its counter in one transaction. A counter is therefore wrong only if another
        program changed the database, or while an older release also uses the database.
        """
        with database.read() as c:
            projects = sorted({mismatch.project_id for mismatch in self.usage.find_mismatches(c)})
        return sum(transact(database, partial(self._correct, project)) for project in projects)

    def _correct(self, project: str, c: Connection) -> bool:
        self.lock_limits(c, project)  # another process may be correcting it
        mismatches = self.usage.find_mismatches(c, project)
        for mismatch in mismatches:
            self.usage.grow(c, project, mismatch.resource, mismatch.missing)
        if mismatches:
            LOG.warning("Project %s uses %s, not what was recorded", project, self.usage.get_usage(c, project))
        return bool(mismatches)
