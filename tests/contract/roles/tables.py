"""Parses the role tables: one file per service, one line per operation, one column per role."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cache
from pathlib import Path

HERE = Path(__file__).parent
ROLES = ("nobody", "reader", "member", "other", "manager", "service", "admin")
SERVICES = ("compute", "placement", "scheduler", "identity", "image", "network", "volume")


@dataclass(frozen=True)
class Line:
    """The expected result of an operation for each role: `ok` if authorized, else the error status.

    A word in parentheses after the operation names one of several ways to ask for it.
    """

    service: str
    operation: str
    answers: dict[str, str]

    @property
    def row(self) -> str:
        """The operation without the word in parentheses."""
        return self.operation.partition(" (")[0]

    def __str__(self) -> str:
        return f"{self.service} {self.operation}"


def rows(name: str) -> list[str]:
    """The lines of a file of this folder that are neither empty nor comments."""
    lines = (HERE / name).read_text(encoding="utf-8").splitlines()
    return [line for line in lines if line.strip() and not line.startswith("#")]


@cache
def table(service: str) -> dict[str, Line]:
    """A service's lines by operation. The file's first row names the columns."""
    heading, *lines = (row.split() for row in rows(f"{service}.txt"))
    assert heading == ["operation", *ROLES], f"{service}.txt has other columns than {ROLES}"
    found: dict[str, Line] = {}
    for words in lines:
        operation, answers = " ".join(words[: -len(ROLES)]), words[-len(ROLES) :]
        assert operation not in found, f"{service}.txt has two lines for {operation}"
        found[operation] = Line(service, operation, dict(zip(ROLES, answers, strict=True)))
    return found
