"""The legacy `/v2` endpoint always uses the oldest microversion and ignores unknown fields."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from kilonova.api.compute.operations import OPS
from kilonova.api.compute.versions import MICROVERSIONS
from kilonova.http.fields import Schema
from kilonova.http.validate import clean_legacy_body
from kilonova.http.versions import at
from tests.support.compute_client import BASE, ComputeClient
from tests.support.resources import delete
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=2)
LEGACY = "/compute/v2"
UNKNOWN = "no-such-member"


def closed_objects(schema: Schema, path: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """The places of objects in a body that refuse unknown members; `[]` is an item of a list."""
    if "properties" in schema and schema.get("additionalProperties") is False:
        yield path
    for name, inner in schema.get("properties", {}).items():
        yield from closed_objects(inner, (*path, name))
    for inner in schema.get("anyOf", ()):
        yield from closed_objects(inner, path)
    if "items" in schema:
        yield from closed_objects(schema["items"], (*path, "[]"))


def build_body_with(path: tuple[str, ...], value: Any) -> Any:
    """Return a body that contains only the value, at the given path."""
    for name in reversed(path):
        value = [value] if name == "[]" else {name: value}
    return value


OLDEST = (2, 1)
BODIES = {
    f"{op.method} {op.path} {op.action or ''}": body.schema(OLDEST)
    for op in OPS
    if OLDEST in op.range and (body := at(op.body, OLDEST)) is not None
}


@pytest.mark.parametrize("operation", BODIES)
def test_unknown_members_are_dropped_at_every_level_of_every_body(operation: str) -> None:
    for path in closed_objects(BODIES[operation]):
        assert clean_legacy_body(BODIES[operation], build_body_with(path, {UNKNOWN: 1})) == build_body_with(path, {}), (
            path
        )


def test_the_documents_need_no_token(demo: ComputeClient) -> None:
    nobody = ComputeClient(demo.transport, "", "", "")
    versions = nobody.get("/", service="/compute")["versions"]
    assert [(row["id"], row["status"], row["version"]) for row in versions] == [
        ("v2.0", "DEPRECATED", ""),
        ("v2.1", "CURRENT", list(MICROVERSIONS)[-1]),
    ]
    for path, name, href in (
        ("/v2", "v2.0", "/v2/"), ("/v2/", "v2.0", "/v2/"), ("/v2.1", "v2.1", "/v2.1/"), ("/v2.1/", "v2.1", "/v2.1/"),
    ):  # fmt: skip
        document = nobody.get(path, service="/compute")["version"]
        assert (document["id"], document["links"][0]["href"]) == (name, f"{BASE}/compute{href}")


def test_the_microversion_header_is_ignored_and_not_returned(demo: ComputeClient) -> None:
    header = {"OpenStack_API_Version": "compute 2.104", "X_OpenStack_Nova_API_Version": "9.9"}
    for prefix in "", f"/{demo.project}":
        answer = demo.request("GET", f"{prefix}/flavors/42", service=LEGACY, **header)
        assert answer.status == 200
        assert {"rxtx_factor", "swap"} <= answer.body["flavor"].keys()
        assert "description" not in answer.body["flavor"]
        assert answer.body["flavor"]["links"][0]["href"] == f"{BASE}{LEGACY}{prefix}/flavors/42"
        assert not [name for name in answer.headers if "api-version" in name]
        assert "api-version" not in answer.headers.get("vary", "").lower()
    assert demo.status("GET", "/servers/42/tags", service=LEGACY, **header) == 404
    assert demo.status("GET", f"/{'0' * 32}/flavors", service=LEGACY) == 400


def test_a_server_is_made_from_a_body_that_the_newer_api_refuses(demo: ComputeClient) -> None:
    image = demo.get("/images")["images"][0]["id"]
    server = {"name": " spaced ", "flavorRef": "42", "imageRef": image, "user_data": None, "metadata": {"a": "b"}}
    body = {"server": server | {"description": "unknown"}, "colour": "red"}
    assert demo.status("POST", "/servers", body) == 400
    made = demo.ok("POST", "/servers?colour=red", body, service=LEGACY, status=202)["server"]["id"]
    wait_until(lambda: demo.get(f"/servers/{made}", service=LEGACY)["server"]["status"] == "ACTIVE")
    assert demo.get(f"/servers/{made}")["server"]["name"] == "spaced"
    wrong = {"metadata": {"no/slash": "b"}}
    assert demo.status("POST", f"/servers/{made}/metadata", wrong, service=LEGACY) == 400
    delete(demo, made)


def test_the_quota_of_a_class_and_an_action_ignore_unknown_members(admin: ComputeClient) -> None:
    body = {"quota_class_set": {"colour": 1}}
    assert admin.status("PUT", "/os-quota-class-sets/default", body) == 400
    admin.ok("PUT", "/os-quota-class-sets/default", body, service=LEGACY)
    unknown = "00000000-0000-4000-8000-000000000000"
    reboot = {"reboot": {"type": "HARD", "colour": "red"}}
    assert admin.status("POST", f"/servers/{unknown}/action", reboot) == 400
    assert admin.status("POST", f"/servers/{unknown}/action", reboot, service=LEGACY) == 404


def test_white_space_around_the_name_of_a_server_group_is_refused(demo: ComputeClient) -> None:
    body = {"server_group": {"name": " spaced ", "policies": ["affinity"]}}
    assert "white space" in demo.refused(400, "POST", "/os-server-groups", body, service=LEGACY)
