"""Parts of OpenStack's APIs that an embedded service does not have.

Clients such as Horizon list some of these resources without asking whether the service has them. Their lists are
served, and empty; everything else about them is refused.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from kilonova.core.errors import KilonovaError
from kilonova.embedded.resource.definition import Handler
from kilonova.embedded.store import Row
from kilonova.http.op import AnyOp, AnyRequest, Op


@dataclass(frozen=True, slots=True)
class Absent:
    """A path that is not served, or an action, and why. The rest is for resources whose list is served.

    key: the list's name in the answer. below: paths below this one with the same list, such as `/detail`. policy and
    target are those of the list. more: further members of the answer.
    """

    path: str
    why: str
    key: str = ""
    below: tuple[str, ...] = ()
    policy: str | None = None
    target: Handler | None = None
    more: Mapping[str, Any] | None = None


def _document(req: AnyRequest, key: str) -> Row:
    return {key: []}


def empty_lists(rows: Iterable[Absent], document: Callable[[AnyRequest, str], Row] = _document) -> tuple[AnyOp, ...]:
    """Return the operations that list absent resources. document: the answer with an empty list of this name."""

    def answer(row: Absent) -> Handler:
        return lambda req: document(req, row.key) | dict(row.more or {})

    return tuple(
        Op("GET", row.path + below, answer(row), policy=row.policy, target=row.target)
        for row in rows
        if row.key
        for below in ("", *row.below)
    )


def refusal(row: Absent, error: type[KilonovaError]) -> Handler:
    """Refuse an operation on what is absent. error: its message has the `path` and `why`."""

    def handler(req: AnyRequest) -> Any:
        raise error(path=row.path, why=row.why)

    return handler


def refused_creates(rows: Iterable[Absent], error: type[KilonovaError]) -> tuple[AnyOp, ...]:
    """Return the operations that would create resources whose list is served."""
    return tuple(Op("POST", row.path, refusal(row, error)) for row in rows if row.key)
