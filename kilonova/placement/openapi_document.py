"""Serves the OpenAPI 3.1 document of the API at `/openapi.json`, for the requested or the newest microversion."""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache

from kilonova.core import json
from kilonova.http import openapi
from kilonova.http.operation import Op, Response
from kilonova.http.versions import Version
from kilonova.placement.api.headers_and_schemas import UUID_PATTERN
from kilonova.placement.api.requests import PlacementOp, PlacementRequest
from kilonova.placement.error_format import FAULT
from kilonova.placement.versions import VERSIONS

_UUID = {"type": "string", "format": "uuid", "pattern": UUID_PATTERN}
_CLASS = {"type": "string", "pattern": "^[A-Z0-9_]{1,255}$"}
_IN_PATH = {"uuid": _UUID, "consumer": _UUID, "resource_class": _CLASS, "name": _CLASS}
"""The schemas of path variables. Other values get a 404 response."""


def build_openapi_op(ops: Iterable[PlacementOp]) -> PlacementOp:
    """Build the unauthenticated operation that serves the OpenAPI document for `ops`."""
    rows = tuple(ops)

    @cache
    def encode_document(version: Version) -> bytes:
        document = openapi.build_document(
            "Kilonova Placement", ".", rows, VERSIONS, version, fault=FAULT.schema(version), in_path=_IN_PATH
        )
        return json.dumps(document)

    def describe(req: PlacementRequest) -> Response:
        has_version = req.header("OpenStack-API-Version") is not None and req.version is not None
        return Response(encode_document(req.version if has_version and req.version else VERSIONS.maximum))

    return Op("GET", "/openapi.json", describe, auth=False, summary="Description")
