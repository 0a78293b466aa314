"""Requests that are invalid at the HTTP level: size, format, method, path or query string."""

from __future__ import annotations

import pytest

from tests.http.bad_input.services import BY_NAME, LISTS, TARGETS, UNKNOWN, Target, by_service, send_request
from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare, delete

pytestmark = pytest.mark.slow(sample=10)
POSTED = LISTS | {"scheduler": "/simulate"}
"""A path of each service that takes a POST."""


@pytest.mark.parametrize("target", [one for one in TARGETS if one.name != "image"], ids=lambda one: one.name)
def test_a_body_that_is_too_large_is_refused_before_the_token_is_looked_at(target: Target, demo: ComputeClient) -> None:
    status, text, headers = send_request(demo, target, "POST", LISTS[target.name], b" " * 114_689, token="")
    assert status == 413
    assert headers["content-type"] == "application/json"
    assert "too large" in text["message"]


@by_service
def test_a_body_of_just_the_limit_is_read(target: Target, demo: ComputeClient) -> None:
    status, _, _ = send_request(demo, target, "POST", POSTED[target.name], b" " * 114_688)
    assert status in (400, 403)


@by_service
def test_a_token_is_asked_for_before_the_body_is_looked_at(target: Target, demo: ComputeClient) -> None:
    status, _, headers = send_request(demo, target, "POST", POSTED[target.name], b"{", token="")
    assert status == 401
    assert headers["www-authenticate"].startswith("Keystone uri=")


@by_service
def test_another_content_type_is_unsupported(target: Target, admin: ComputeClient) -> None:
    status, document, _ = send_request(
        admin, target, "POST", POSTED[target.name], b"<a/>", Content_Type="application/xml"
    )
    assert status == (400 if target.name == "identity" else 415)
    assert target.message(document)


@by_service
@pytest.mark.parametrize("method", ["DELETE", "PATCH", "PUT", "TRACE", "BREW"])
def test_a_wrong_method_is_not_served(target: Target, admin: ComputeClient, method: str) -> None:
    status, document, headers = send_request(admin, target, method, LISTS[target.name])
    if target.name == "compute":
        assert status == 404  # it has no 405
        assert document.startswith("404 Not Found")
    else:
        assert status == 405
        assert "GET" in headers["allow"]


@by_service
@pytest.mark.parametrize("path", ["/nothing", "/{list}/", "/{list}//", "/{list}/%00", "/{list}/a/b/c/d", "/%2e%2e/x"])
def test_a_path_that_is_not_there_is_not_found(target: Target, admin: ComputeClient, path: str) -> None:
    status, _, _ = send_request(admin, target, "GET", path.replace("/{list}", LISTS[target.name]))
    assert status in ((200,) if target.name == "identity" and path.endswith("/") else (404, 300))  # as in Keystone


def test_a_null_character_in_an_id_gets_the_json_error_of_the_api(admin: ComputeClient) -> None:
    assert "null character" in admin.at("2.23").refused(404, "GET", f"/servers/{UNKNOWN}/migrations/%00")


ODD_IDS = (
    "..", "../../../etc/passwd", "..%2f..%2f..%2fetc%2fpasswd", "%2e%2e%2f%2e%2e%2fetc%2fpasswd", "%00", "a%00b",
    "%0d%0aX-Evil: 1", "%c3%28", "%ff", "x" * 5_000, "'; DROP TABLE servers; --", "-1", "99999999999999999999999",
    "%25s", "null", UNKNOWN + "%0a", "{id}", "%F0%9F%92%A9",
)  # fmt: skip


@by_service
@pytest.mark.parametrize("odd", ODD_IDS, ids=lambda odd: odd[:24])
def test_an_odd_id_is_not_found_whatever_is_asked_of_it(target: Target, odd: str, admin: ComputeClient) -> None:
    for method, template in sorted({(op.method, op.path) for op in target.ops() if "{" in op.path}):
        if method not in ("GET", "DELETE"):
            continue
        before, _, after = template.partition("{")
        path = before + odd + after.partition("}")[2].replace("{", "").replace("}", "")
        for version in target.versions:
            status, document, headers = send_request(admin, target, method, path, version=version)
            assert status < 500, (method, path, version, document)
            assert "x-evil" not in headers
            assert "root:" not in str(document)


def parameters(target: Target) -> list[tuple[str, str, str]]:
    """(path, parameter, newest version) of every declared query parameter of a list."""
    return [
        (op.path, row.name, version or "")
        for op in target.ops()
        if op.method == "GET" and op.query is not None and "{" not in op.path
        for row in op.query.params
        for version in target.versions[-1:]
    ]


ODD_VALUES = (
    "", "-1", "x" * 3_000, "99999999999999999999999", "%00", "%ff", "%ED%A0%80", "a,b,,c", "((((", "1e400", "%0d%0a",
    "😀", "0001-01-01T00:00:00%2B14:00", "9999-12-31T23:59:59-14:00",
)  # fmt: skip


@by_service
def test_an_odd_value_of_a_query_parameter_breaks_nothing(
    target: Target, admin: ComputeClient, demo: ComputeClient
) -> None:
    for path, name, version in parameters(target):
        for number, odd in enumerate(ODD_VALUES):
            client = (admin, demo)[number % 2]
            status, document, _ = send_request(client, target, "GET", f"{path}?{name}={odd}", version=version or None)
            assert status < 500, (path, name, odd, document)
            if status == 400:
                assert target.message(document)


@by_service
def test_a_repeated_query_parameter_breaks_nothing(target: Target, admin: ComputeClient) -> None:
    for path, name, version in parameters(target):
        status, document, _ = send_request(
            admin, target, "GET", f"{path}?{name}=1&{name}=2&{name}=", version=version or None
        )
        assert status < 500, (path, name, document)


@pytest.mark.parametrize(("version", "status"), [("2.74", 200), ("2.75", 400)])
def test_an_unknown_query_parameter_of_the_server_list_is_refused_from_2_75(
    version: str, status: int, demo: ComputeClient
) -> None:
    assert demo.at(version).status("GET", "/servers?nonsense=1") == status


@pytest.mark.parametrize("path", ["/os-hypervisors?limit=1&limit=2", "/os-hypervisors?with_servers=1&with_servers=1"])
def test_a_parameter_that_may_come_once_is_refused_when_repeated(path: str, admin: ComputeClient) -> None:
    admin.at("2.53").refused(400, "GET", path)


@pytest.mark.parametrize("limit", ["-1", "abc", "", "1.5", "%20"])
def test_a_limit_that_is_no_number_from_0_is_refused(limit: str, demo: ComputeClient) -> None:
    for path in ("/servers", "/servers/detail", "/flavors", "/flavors/detail"):
        demo.refused(400, "GET", f"{path}?limit={limit}")


@pytest.mark.parametrize("path", ["/servers", "/flavors"])
def test_an_unknown_marker_is_rejected(path: str, demo: ComputeClient) -> None:
    demo.refused(400, "GET", f"{path}?marker={UNKNOWN}")


def test_the_project_in_the_address_is_the_tokens_own(demo: ComputeClient, alt: ComputeClient) -> None:
    assert demo.status("GET", f"/{demo.project}/servers") == 200
    demo.refused(400, "GET", f"/{alt.project}/servers")


@pytest.mark.parametrize("header", ["compute", "compute 2.1 2.2", "compute 2.01", "compute ٢.١", "compute -2", "2.1;"])
def test_an_odd_version_header_breaks_nothing(header: str, demo: ComputeClient) -> None:
    status, document, _ = send_request(demo, BY_NAME["compute"], "GET", "/servers", OpenStack_API_Version=header)
    assert status in (200, 400), document


@pytest.mark.parametrize("pattern", ["(a%2B)%2B$", "^(a|a)*$", "(.*)*(.*)*(.*)*b"])
def test_a_regular_expression_in_a_filter_cannot_block_the_api(
    pattern: str, demo: ComputeClient, admin: ComputeClient
) -> None:
    made = boot_bare(demo, name="a" * 254 + "!")["id"]
    # With backtracking, these would take longer than the timeout of the test.
    demo.ok("GET", f"/servers?name={pattern}")
    admin.at("2.102").ok("GET", f"/flavors?name={pattern}")
    delete(demo, made)
