"""The OpenAPI document is well formed and agrees with the declaration of every operation."""

from __future__ import annotations

import io
import json
import re
from typing import Any

import jsonschema
import pytest

from kilonova.api.compute.app import build_openapi_document, make_app
from kilonova.api.compute.flavors import FLAVOR
from kilonova.api.compute.operations import OPS
from kilonova.api.compute.versions import VERSIONS
from kilonova.http.error_format import format_plain_error
from kilonova.http.openapi import build_document, convert_schema
from kilonova.http.operation import AnyOp, Op
from kilonova.http.validate import Validator
from kilonova.http.versions import at, format_version, parse
from tests.http.bad_input.request_bodies import build_minimal_value, iter_field_paths, with_value
from tests.unit.http.schema_references import references

pytestmark = pytest.mark.slow(sample=5)
NEWEST = VERSIONS.maximum
DOCUMENT: dict[str, Any] = json.loads(build_openapi_document())
SERVED = [op for op in OPS if NEWEST in op.range]


def described(op: AnyOp) -> dict[str, Any]:
    return DOCUMENT["paths"][op.path][op.method.lower()]


def test_the_frame_is_openapi_3_1() -> None:
    assert DOCUMENT["openapi"] == "3.1.0"
    assert DOCUMENT["info"] == {"title": "Kilonova Compute", "version": format_version(VERSIONS.maximum)}
    assert DOCUMENT["servers"] == [{"url": "v2.1"}]
    assert set(DOCUMENT) <= {"openapi", "info", "servers", "paths", "components", "security"}


def test_every_reference_leads_somewhere() -> None:
    for reference in set(references(DOCUMENT)):
        found = DOCUMENT
        for part in reference.removeprefix("#/").split("/"):
            found = found[part]


def test_every_operation_of_the_newest_version_is_there_and_no_other() -> None:
    there = {(path, method.upper()) for path, methods in DOCUMENT["paths"].items() for method in methods}
    assert there == {(op.path, op.method) for op in SERVED}


def test_operations_have_different_names() -> None:
    names = [operation["operationId"] for methods in DOCUMENT["paths"].values() for operation in methods.values()]
    assert len(names) == len(set(names))


@pytest.mark.parametrize("op", SERVED, ids=lambda op: f"{op.method} {op.path} {op.action or ''}")
def test_an_operation_says_what_its_row_says(op: AnyOp) -> None:
    found = described(op)
    in_path = [row["name"] for row in found["parameters"] if row.get("in") == "path"]
    in_query = {row["name"] for row in found["parameters"] if row.get("in") == "query"}
    assert in_path == re.findall(r"{(.*?)}", op.path)
    assert in_query == set(op.query.get_params(NEWEST) if op.query else ())
    codes = set(map(int, found["responses"]))
    assert {at(op.ok, NEWEST), *at(op.errors, NEWEST)} <= codes
    assert ({401, 406} <= codes) is op.auth
    assert ("security" in found) is (not op.auth)
    assert all(response["description"] for response in found["responses"].values())


def body_of(op: AnyOp) -> dict[str, Any] | None:
    """The schema of a row's body in the document, for an action within its wrapper."""
    request = described(op).get("requestBody")
    if request is None:
        return None
    schema: dict[str, Any] = request["content"]["application/json"]["schema"]
    if op.action is None:
        return schema
    (found,) = [one for one in schema["oneOf"] if one["title"] == op.action]
    return found["properties"][op.action]


@pytest.mark.parametrize("op", SERVED, ids=lambda op: f"{op.method} {op.path} {op.action or ''}")
def test_a_body_in_the_document_takes_what_the_row_takes(op: AnyOp) -> None:
    kind, schema = at(op.body, NEWEST), body_of(op)
    if kind is None:
        assert schema in (None, {})
        return
    assert schema is not None
    jsonschema.Draft202012Validator.check_schema(schema)
    told = jsonschema.Draft202012Validator(schema)
    own = kind.schema(NEWEST)
    exact = Validator(own)
    assert told.is_valid(build_minimal_value(own))
    for place in iter_field_paths(own):
        for value in VALUES:
            body = with_value(own, place, value)
            if exact.is_valid(body):
                assert told.is_valid(body), (place, value)
            elif "format" not in json.dumps(own):
                assert not told.is_valid(body), (place, value)


def test_a_response_is_described_by_the_view_that_makes_it() -> None:
    shown = DOCUMENT["paths"]["/flavors/{id}"]["get"]["responses"]["200"]["content"]["application/json"]["schema"]
    flavor = shown["properties"]["flavor"]
    assert flavor["properties"].keys() == FLAVOR.keys(NEWEST, "show")
    assert flavor["properties"]["ram"] == {"type": "integer"}
    assert set(flavor["properties"]) - set(flavor["required"]) == {"extra_specs"}, "only some callers see these"


def test_requests_name_the_version_that_the_document_describes() -> None:
    header = DOCUMENT["components"]["parameters"]["version"]
    assert (header["required"], header["schema"]) == (True, {"const": f"compute {format_version(NEWEST)}"})


def test_a_response_without_a_body_has_no_content() -> None:
    assert "content" not in DOCUMENT["paths"]["/servers/{id}"]["delete"]["responses"]["204"]


VALUES: tuple[Any, ...] = (None, True, "", [], {}, 1.5, {"x": None})


@pytest.mark.parametrize("accept", ["application/json", "*/*", ""])
def test_each_format_of_the_response_to_a_body_that_is_too_large_is_described(accept: str) -> None:
    _, headers, body = format_plain_error(413, "Too large.", {"HTTP_ACCEPT": accept})
    media_type = dict(headers)["Content-Type"].partition(";")[0]
    schema = DOCUMENT["paths"]["/servers"]["post"]["responses"]["413"]["content"][media_type]["schema"]
    jsonschema.validate(json.loads(body), schema | {"components": DOCUMENT["components"]})


def test_custom_formats_are_described_in_words() -> None:
    schema = convert_schema({"type": "string", "format": "tag", "properties": {"format": {"format": "uuid"}}})
    assert schema["description"] == "It may hold neither ',' nor '/'."
    assert schema["properties"] == {"format": {"format": "uuid"}}
    assert "tag" not in json.dumps(schema)


def test_a_bound_that_excludes_itself_is_a_number() -> None:
    assert convert_schema({"minimum": 0, "exclusiveMinimum": True}) == {"exclusiveMinimum": 0}


def test_actions_that_answer_differently_are_named_with_their_code() -> None:
    rows: tuple[AnyOp, ...] = (
        Op("POST", "/x/action", lambda req: None, action="a", ok=202, errors=(409,)),
        Op("POST", "/x/action", lambda req: None, action="b", ok=200),
        Op("POST", "/x/action", lambda req: None, action="late", since="2.104"),
    )
    found = build_document("t", "/", rows, VERSIONS, parse("2.103"), fault={})["paths"]["/x/action"]["post"]
    bodies = found["requestBody"]["content"]["application/json"]["schema"]["oneOf"]
    assert found["responses"]["202"]["description"] == "Accepted: a"
    assert found["responses"]["409"]["description"] == "Conflict: a"
    assert found["responses"]["404"]["description"] == "Not Found"
    assert [one["title"] for one in bodies] == ["a", "b"]


def test_it_is_served_without_a_token() -> None:
    app = make_app(None, None, auth_uri="", behind=lambda inner: inner)  # nothing is looked up
    environ = {
        "REQUEST_METHOD": "GET",
        "SCRIPT_NAME": "/compute",
        "PATH_INFO": "/openapi.json",
        "HTTP_HOST": "127.0.0.1",
        "wsgi.url_scheme": "http",
        "wsgi.input": io.BytesIO(),
    }
    started: list[Any] = []
    data = b"".join(app(environ, lambda status, headers: started.extend((status, headers))))
    assert started[0] == "200 OK"
    assert dict(started[1])["Content-Type"] == "application/json"
    assert json.loads(data) == DOCUMENT
