"""The report of an import from Nova or an export to it: obstacles with their remedies, and counts of rows."""

from __future__ import annotations

from collections import Counter
from dataclasses import field
from typing import Final

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict

REPAIR: Final = "Correct the row, or delete it."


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
    """

    subject: str
    what: str
    detail: str = ""


@dataclass
class Report:
    """The result of one pass over the databases.

    copied: numbers of objects by kind.
    left_out: numbers of rows by (table, reason).
    written: how many servers were new or had changed.
    """

    copied: Counter[str] = field(default_factory=Counter)
    left_out: Counter[tuple[str, str]] = field(default_factory=Counter)
    obstacles: list[Obstacle] = field(default_factory=list)
    repairs: list[Repair] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    written: int = 0

    def add_damage(self, subject: str, problem: object, *, dispensable: bool = False) -> None:
        """Record a row that cannot be copied."""
        remedy = f"{REPAIR} --leave-out-damaged switches without it." if dispensable else REPAIR
        self.obstacles.append(Obstacle(subject, str(problem), remedy, dispensable))
