"""The Placement service as a WSGI application."""

from __future__ import annotations

from kilonova.conf.load import load
from kilonova.core.metrics import OFF, Meters
from kilonova.http.app import App, HttpService
from kilonova.http.operation_discovery import collect_operations
from kilonova.http.policy import Policy
from kilonova.http.request_checks import BODY_LAST
from kilonova.placement import api, provider_batches
from kilonova.placement.api.headers_and_schemas import add_standard_headers
from kilonova.placement.api.requests import PlacementOp
from kilonova.placement.error_format import PlacementErrorFormat
from kilonova.placement.openapi_document import build_openapi_op
from kilonova.placement.placement_context import PlacementSettings, make_context
from kilonova.placement.policy import make_policy
from kilonova.placement.versions import VERSIONS
from kilonova.sql.engine import Database

_DECLARED = collect_operations(api, besides=("candidate_view",))  # which needs numpy
OPS: tuple[PlacementOp, ...] = tuple(add_standard_headers(op) for op in _DECLARED)
_SERVED = (*OPS, provider_batches.OP, build_openapi_op(OPS))


def make_app(
    database: Database,
    settings: PlacementSettings | None = None,
    *,
    policy: Policy | None = None,
    auth_uri: str = "",
    meters: Meters = OFF,
) -> App:
    """Create the application. `database` must have been prepared with `store.db_sync.prepare`.

    Requests need an authenticated `kilonova.context` in their WSGI environment, which the middleware adds. policy: a
    result of `make_policy(OPS, …)`; default: the default rules.
    """
    service = HttpService(
        name="placement",
        ops=_SERVED,
        api=make_context(database, settings or PlacementSettings(), meters),
        error_format=PlacementErrorFormat(),
        versions=VERSIONS,
        policy=policy or make_policy(OPS, load(application="placement", warn=False)),
        checks=BODY_LAST,
        auth_uri=auth_uri,
    )
    return App(service)
