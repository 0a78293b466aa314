"""The report of an import from Nova or an export to it: obstacles with their remedies, and counts of rows."""

from __future__ import annotations

from collections import Counter
from dataclasses import field, replace
from typing import Final

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict

REPAIR: Final = "Correct the row in the database."
DAMAGED: Final = "damaged"
LEFTOVER: Final = "leftover"
"""The kinds of obstacles for rows that cannot be copied: an existing server needs the first, and none the second."""
LEAVE_OUT: Final = "Switch without it, with --leave-out-damaged."


class TakeoverRefused(Conflict):
    """An import or export cannot start or continue."""

    code, message = "takeover_refused", "{reason}"


class RowDamaged(ValueError):
    """A row cannot be converted. The text names the table and the column, and never a value: it may be a secret."""


CONVERSION_ERRORS: Final = (ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError)
"""What parsing a malformed document raises."""


@dataclass(frozen=True, slots=True)
class Obstacle:
    """Something that blocks the switch.

    dispensable: it concerns only rows that no existing server needs, so the operator may leave them out.
    kind: a name for scripts; those of an import are in `obstacle_kinds`.
    """

    subject: str
    problem: str
    remedy: str
    dispensable: bool = False
    kind: str = ""


@dataclass(frozen=True, slots=True)
class Repair:
    """Something that is not written as it was read.

    what: a sentence that is the same for all similar repairs.
    detail: what is particular to this one, such as a volume's id.
    explains: the subjects of a comparison, each with a glob pattern of fields, that differ because of it.
    """

    subject: str
    what: str
    detail: str = ""
    explains: tuple[tuple[str, str], ...] = ()


@dataclass
class Report:
    """The result of one pass over the databases.

    copied: numbers of objects by kind.
    left_out: numbers of rows by (table, reason).
    written: how many servers were new or had changed.
    unchecked_hosts: those with libvirt that have sent no report, and are not set aside.
    outdated_hosts: those with servers that have changed since their reports.
    """

    copied: Counter[str] = field(default_factory=Counter)
    left_out: Counter[tuple[str, str]] = field(default_factory=Counter)
    obstacles: list[Obstacle] = field(default_factory=list)
    repairs: list[Repair] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    written: int = 0
    unchecked_hosts: list[str] = field(default_factory=list)
    outdated_hosts: list[str] = field(default_factory=list)

    def add_damage(self, subject: str, problem: object, *, dispensable: bool = False) -> None:
        """Record a row that cannot be copied."""
        remedy, kind = (LEAVE_OUT, LEFTOVER) if dispensable else (REPAIR, DAMAGED)
        self.obstacles.append(Obstacle(subject, str(problem), remedy, dispensable, kind))

    def without_leftovers(self) -> Report:
        """Return the report with a warning in place of each dispensable obstacle."""
        warnings = [f"Left out: {row.subject}: {row.problem}" for row in self.obstacles if row.dispensable]
        obstacles = [row for row in self.obstacles if not row.dispensable]
        return replace(self, obstacles=obstacles, warnings=self.warnings + warnings)
