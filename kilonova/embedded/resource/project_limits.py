"""Limits of projects: a service's defaults, and the numbers that an administrator gave to a project or to all."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial

from kilonova.embedded.project_usage import ProjectUsage
from kilonova.embedded.store import Rows, transact
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

LOG = logging.getLogger(__name__)

UNLIMITED = -1
EVERYBODY = "default"
"""The quota class of every project."""


@dataclass(frozen=True)
class ProjectLimits:
    """rows: a table with the columns `project_id` and `limits` (a map), and a row for each project that was checked.

    classes: a table with the columns `name` and `limits`, for services with quota classes.
    """

    rows: Rows
    defaults: Mapping[str, int]
    usage: ProjectUsage
    classes: Rows | None = None

    def of_class(self, c: Connection, name: str = EVERYBODY) -> dict[str, int]:
        """Return the limits of a quota class; those of `default` hold for projects that have none of their own."""
        row = self.classes.get(c, name) if self.classes else None
        return {**self.defaults, **(row["limits"] if row else {})}

    def change_class(self, c: Connection, name: str, given: Mapping[str, int]) -> dict[str, int]:
        """Set some limits of a quota class; answers all. Raises Duplicate when another request was the first."""
        assert self.classes is not None, "the service has no quota classes"
        row = self.classes.get(c, name, lock=True)
        limits = {**(row["limits"] if row else {}), **given}
        if row is None:
            self.classes.insert(c, {"name": name, "limits": limits})
        else:
            self.classes.update(c, name, {"limits": limits})
        return {**self.defaults, **limits}

    def of(self, c: Connection, project: str) -> dict[str, int]:
        """Return the limits of a project."""
        row = self.rows.get(c, project)
        return {**self.of_class(c), **(row["limits"] if row else {})}

    def claim(self, c: Connection, project: str) -> dict[str, int]:
        """The limits, for a check of what is used: until the transaction ends, no other gets those of this project.

        Raises Duplicate when another request was the first of the project (see `store.transact`).
        """
        row = self.rows.get(c, project, lock=True)
        if row is None:
            self.rows.insert(c, {"project_id": project, "limits": {}})
        return {**self.of_class(c), **(row["limits"] if row else {})}

    def change(self, c: Connection, project: str, given: Mapping[str, int]) -> dict[str, int]:
        """Set some limits; answers all of the project's. Raises Duplicate as `claim` does."""
        row = self.rows.get(c, project)
        limits = {**(row["limits"] if row else {}), **given}
        if row is None:
            self.rows.insert(c, {"project_id": project, "limits": limits})
        else:
            self.rows.update(c, project, {"limits": limits})
        return {**self.of_class(c), **limits}

    def correct_usage(self, database: Database) -> int:
        """Make the stored usage agree with the resources; returns the number of corrected projects.

        The service changes both in one transaction. They differ if something else has changed the database, or while
        processes of an older release work on it, too.
        """
        with database.read() as c:
            projects = sorted({wrong.project_id for wrong in self.usage.differences(c)})
        return sum(transact(database, partial(self._correct, project)) for project in projects)

    def _correct(self, project: str, c: Connection) -> bool:
        self.claim(c, project)  # another process may be correcting it
        found = self.usage.differences(c, project)
        for wrong in found:
            self.usage.grow(c, project, wrong.resource, wrong.missing)
        if found:
            LOG.warning("Project %s uses %s, not what was recorded", project, self.usage.of(c, project))
        return bool(found)
