"""Validates Compute API responses against the response types that the operations declare."""

from __future__ import annotations

from typing import Any

from kilonova.api.compute.operations import OPS
from kilonova.api.compute.versions import VERSIONS
from kilonova.http.operation import AnyOp
from kilonova.http.router import Router
from kilonova.http.validate import Validator
from kilonova.http.versions import Version, at, parse

_ROUTER = Router(OPS)


_VALIDATORS: dict[tuple[int, Version], Validator | None] = {}


def _validator(op: AnyOp, version: Version) -> Validator | None:
    key = id(op), version
    if key not in _VALIDATORS:
        kind = at(op.response, version)
        _VALIDATORS[key] = None if kind is None else Validator(kind.schema(version))
    return _VALIDATORS[key]


def check(method: str, path: str, version: str, request: Any, response: Any) -> None:
    """Assert that the body of a success is as declared. path: after the prefix of the API, without the query."""
    found = _ROUTER.find(path.split("/")[1:])
    asked = VERSIONS.maximum if version == "latest" else parse(version)
    rows = found[0].methods.get(method, []) if found else []
    fitting = [op for op in rows if asked in op.range and (op.action is None or op.action in (request or {}))]
    if not fitting:
        return
    validator = _validator(fitting[0], asked)
    if validator is None:
        undeclared = response and fitting[0].until is None
        assert not undeclared, f"{method} {path} at {version} has a response, and its row declares none: {response}"
        return
    if not validator.is_valid(response):
        place, value, words, _ = validator.find_best_error(response)
        raise AssertionError(f"{method} {path} at {version}: {place}: {value!r}: {words}")
