"""The compiled body validator and the validator that builds error messages accept the same bodies."""

from __future__ import annotations

import copy
from typing import Any

import jsonschema
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kilonova.api.compute.operations import OPS
from kilonova.api.compute.versions import MICROVERSIONS
from kilonova.http.validate import Validator
from kilonova.http.versions import at, parse
from tests.http.bad_input.request_bodies import iter_field_paths, with_value

pytestmark = pytest.mark.slow(sample=2)


def schemas() -> list[tuple[str, dict[str, Any]]]:
    """Every different body of the Compute API, with the row and version it is of."""
    found: list[tuple[str, dict[str, Any]]] = []
    for op in OPS:
        for text in MICROVERSIONS:
            version = parse(text)
            kind = at(op.body, version) if version in op.range else None
            schema = None if kind is None else kind.schema(version)
            if schema is not None and all(schema != known for _, known in found):
                found.append((f"{op.method} {op.path} {op.action or ''} {text}", schema))
    return found


SCHEMAS = schemas()
TEXTS = st.one_of(
    st.text(max_size=12),
    st.sampled_from(
        (
            "",
            " ",
            "1",
            "-1",
            "true",
            "auto",
            "a\n",
            "x" * 256,
            "::1",
            "127.0.0.1",
            "/dev/vdb",
            "YQ==",
            "٣",
            "2.0",
            "1e3",
            "00000000-0000-4000-8000-000000000000",
            "\u2028",
            "é",
            "İ",
        )
    ),
)
NUMBERS = st.one_of(st.integers(), st.floats(allow_nan=False), st.sampled_from((2.0, -0.0, 2**31, 2**63, 10**20)))
VALUES = st.recursive(
    st.one_of(st.none(), st.booleans(), NUMBERS, TEXTS),
    lambda inner: st.one_of(st.lists(inner, max_size=3), st.dictionaries(TEXTS, inner, max_size=3)),
    max_leaves=4,
)


@settings(max_examples=300, deadline=None, suppress_health_check=list(HealthCheck))
@given(data=st.data())
def test_both_validators_accept_the_same_bodies(data: st.DataObject) -> None:
    name, schema = data.draw(st.sampled_from(SCHEMAS))
    place = data.draw(st.sampled_from(list(iter_field_paths(schema))))
    body = with_value(schema, place, data.draw(VALUES))
    validator = Validator(schema)
    exact = not any(True for _ in validator._get_python_validator().iter_errors(body))
    assert validator.is_valid(body) == exact, (name, place, body)
    if not exact:
        _, _, words, _ = validator.find_best_error(body)
        assert words


@pytest.mark.parametrize("schema", [schema for _, schema in SCHEMAS], ids=[name for name, _ in SCHEMAS])
def test_every_schema_is_valid(schema: dict[str, Any]) -> None:
    jsonschema.Draft4Validator.check_schema(schema)
    before = copy.deepcopy(schema)
    Validator(schema).is_valid({})
    assert schema == before
