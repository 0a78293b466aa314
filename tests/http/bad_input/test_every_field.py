"""Sends values of wrong type, size and characters in every request body field of every service."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from kilonova.http.validate import Validator
from kilonova.http.versions import at
from tests.http.bad_input.request_bodies import FieldPath, iter_field_paths, with_value
from tests.http.bad_input.services import UNKNOWN, Case, cases
from tests.support.compute_client import ComputeClient

pytestmark = pytest.mark.slow(sample=5)
LONE_SURROGATE = "\ud800"  # half of a character: no JSON text may hold it
VALUES: tuple[Any, ...] = (
    None, True, -1, 10**40, 1.5, "", "x" * 70_000, "a\0b", LONE_SURROGATE, [], {}, [None], {"x": None},
)  # fmt: skip
CASES = list(cases())
DEEP = b"[" * 50_000 + b"]" * 50_000


@pytest.fixture(scope="module", autouse=True)
def provider(admin: ComputeClient) -> Iterator[None]:
    """Create a resource provider, because Placement looks up the provider before it validates the body."""
    admin.ok("POST", "/resource_providers", {"name": "nonsense", "uuid": UNKNOWN}, service="/placement")
    yield
    admin.ok("DELETE", f"/resource_providers/{UNKNOWN}", service="/placement")


def schema_of(case: Case) -> dict[str, Any]:
    kind = at(case.op.body, case.number)
    return kind.schema(case.number) if kind is not None else {}


def encoded(case: Case, body: Any) -> bytes:
    return json.dumps({case.op.action: body} if case.op.action else body).encode()


def is_refused(case: Case, status: int, document: Any, place: FieldPath, value: Any) -> bool:
    """Return whether the response is a validation error (400) in the service's format.

    A 403 also counts for Placement and the scheduler, which check policy first.
    """
    if status == 403 and case.target.name in ("placement", "scheduler"):
        return True
    assert case.target.message(document), (place, value, document)
    return status == 400


@pytest.mark.slow(sample=10)
@pytest.mark.parametrize("case", CASES, ids=str)
def test_a_field_with_a_wrong_value_is_refused_and_one_that_fits_breaks_nothing(
    case: Case, admin: ComputeClient
) -> None:
    schema = schema_of(case)
    validator = Validator(schema)
    for place in iter_field_paths(schema):
        for value in VALUES:
            body = with_value(schema, place, value)
            status, document = case.send(admin, encoded(case, body))
            if value != LONE_SURROGATE and validator.is_valid(body):
                assert status < 500 or status == 501, (place, value, document)
            else:
                assert is_refused(case, status, document, place, value), (place, value, status, document)


def list_strict_object_paths(schema: dict[str, Any], at: FieldPath = ()) -> list[FieldPath]:
    """Return the paths of the objects in a schema that reject unknown keys."""
    found = [at] if schema.get("additionalProperties") is False and "patternProperties" not in schema else []
    for name, inner in schema.get("properties", {}).items():
        found += list_strict_object_paths(inner, (*at, name))
    return found


@pytest.mark.parametrize("case", [case for case in CASES if list_strict_object_paths(schema_of(case))], ids=str)
def test_an_unknown_key_is_refused_where_the_object_is_closed(case: Case, admin: ComputeClient) -> None:
    schema = schema_of(case)
    for place in list_strict_object_paths(schema):
        status, document = case.send(admin, encoded(case, with_value(schema, place, {"x-unknown": 1})))
        assert is_refused(case, status, document, place, "x-unknown"), (place, status, document)


NO_JSON = (b"{", b"nul", b'{"a":}', b"\xff\xfe", b'{"a": NaN}', b"{} {}", DEEP)


@pytest.mark.parametrize("body", NO_JSON, ids=lambda body: repr(body[:9]))
def test_invalid_json_is_rejected_by_every_operation(body: bytes, admin: ComputeClient) -> None:
    for case in CASES:
        status, document = case.send(admin, body)
        assert is_refused(case, status, document, (), body), (str(case), status, document)


def test_a_missing_body_is_refused_where_one_is_needed(admin: ComputeClient) -> None:
    for case in CASES:
        if case.op.action or not Validator(schema_of(case)).is_valid(None):
            status, document = case.send(admin, b"")
            assert is_refused(case, status, document, (), b""), (str(case), status, document)
