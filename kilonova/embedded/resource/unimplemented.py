"""Stubs for the parts of OpenStack's APIs that an embedded service does not implement.

Clients such as Horizon list some of these resources without checking that the service supports them. Such list requests
return an empty list; all other requests are rejected.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.embedded.database_access import Row
from kilonova.embedded.resource.definition import Handler
from kilonova.http.operation import AnyOp, AnyRequest, Op


@dataclass(frozen=True, slots=True)
class UnimplementedApi:
    """An OpenStack API path or action that an embedded service does not implement, with the reason.

    key: if set, a GET returns an empty list under this JSON key instead of an error.
    below: subpaths that return the same empty list, such as `/detail`.
    policy, target: the policy rule of that GET, and the rule's target.
    more: additional keys of its response.
    """

    path: str
    why: str
    key: str = ""
    below: tuple[str, ...] = ()
    policy: str | None = None
    target: Handler | None = None
    more: Mapping[str, Any] | None = None


def _render_empty_list(req: AnyRequest, key: str) -> Row:
    return {key: []}


def build_empty_list_ops(
    rows: Iterable[UnimplementedApi], document: Callable[[AnyRequest, str], Row] = _render_empty_list
) -> tuple[AnyOp, ...]:
    """Return GET operations that respond with an empty list for the unimplemented API paths in `rows`.

    document: a function that builds the response body, given the list's JSON key.
    """

    def build_handler(row: UnimplementedApi) -> Handler:
        return lambda req: document(req, row.key) | dict(row.more or {})

    return tuple(
        Op("GET", row.path + below, build_handler(row), policy=row.policy, target=row.target)
        for row in rows
        if row.key
        for below in ("", *row.below)
    )


def build_reject_handler(row: UnimplementedApi, error: type[KilonovaError]) -> Handler:
    """Return a handler that rejects requests to the unimplemented API `row`.

    It raises the exception class `error` with the API's path and the reason.
    """

    def handler(req: AnyRequest) -> Any:
        raise error(path=row.path, why=row.why)

    return handler


def build_rejected_create_ops(rows: Iterable[UnimplementedApi], error: type[KilonovaError]) -> tuple[AnyOp, ...]:
    """Return POST operations that reject the creation of unimplemented resources by raising `error`.

    rows: the unimplemented APIs; only those that serve an empty list get an operation.
    """
    return tuple(Op("POST", row.path, build_reject_handler(row, error)) for row in rows if row.key)
