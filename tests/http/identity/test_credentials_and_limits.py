"""Application credentials and unified limits."""

from __future__ import annotations

from typing import Any

from kilonova.clients.identity import HttpIdentity
from kilonova.clients.rest import FixedToken, RestClient
from kilonova.core import clock
from kilonova.http.transport import WsgiTransport
from tests.http.identity.client import IdentityClient, id_of, login


def make(client: IdentityClient, admin: IdentityClient, **values: Any) -> tuple[str, Any]:
    """Create an application credential for demo. Return (collection path, response)."""
    path = f"/v3/users/{id_of(admin, 'users', 'demo')}/application_credentials"
    return path, client.request("POST", path, {"application_credential": {"name": "mine", **values}})


def use(nobody: IdentityClient, **how: Any) -> Any:
    body = {"auth": {"identity": {"methods": ["application_credential"], "application_credential": how}}}
    return nobody.request("POST", "/v3/auth/tokens", body)


def test_a_credential_logs_in_to_its_project_with_its_roles(
    admin: IdentityClient, demo: IdentityClient, nobody: IdentityClient
) -> None:
    _, answer = make(demo, admin, roles=[{"name": "reader"}])
    assert answer.status == 201
    made = answer.body["application_credential"]
    token = use(nobody, id=made["id"], secret=made["secret"])
    assert token.status == 201
    assert [role["name"] for role in token.body["token"]["roles"]] == ["reader"]
    assert token.body["token"]["project"]["name"] == "demo"
    assert token.body["token"]["application_credential"]["restricted"] is True
    named = use(nobody, name="mine", secret=made["secret"], user={"name": "demo", "domain": {"id": "default"}})
    assert named.status == 201
    assert use(nobody, id=made["id"], secret="wrong").status == 401
    assert use(nobody, id="none", secret=made["secret"]).status == 404
    assert use(nobody, secret="x").status == 400


def test_the_secret_is_shown_once(admin: IdentityClient, demo: IdentityClient) -> None:
    path, answer = make(demo, admin, secret="chosen")
    made = answer.body["application_credential"]
    assert made.pop("secret") == "chosen"
    assert demo.get(f"{path}/{made['id']}")["application_credential"] == made
    assert demo.get(path)["application_credentials"] == [made]
    assert demo.get(f"{path}?name=other")["application_credentials"] == []
    again = make(demo, admin)[1]
    assert again.status == 409
    assert again.body["error"]["message"] == "The application credential mine of the user already exists."


def test_a_credential_cannot_have_more_than_its_maker(admin: IdentityClient, demo: IdentityClient) -> None:
    assert make(demo, admin, roles=[{"name": "admin"}])[1].status == 400
    assert make(admin, admin)[1].status == 403
    unscoped = login(demo, "demo", scope="unscoped")
    assert make(unscoped, admin)[1].status == 400
    assert make(demo, admin, expires_at="2001-01-01T00:00:00Z")[1].status == 400
    assert make(demo, admin, expires_at="soon")[1].status == 400
    assert make(demo, admin, access_rules=[{"path": "/"}])[1].status == 400


def test_a_restricted_credential_makes_no_others_and_cannot_be_rescoped(
    admin: IdentityClient, demo: IdentityClient, nobody: IdentityClient
) -> None:
    path, answer = make(demo, admin)
    made = answer.body["application_credential"]
    token = use(nobody, id=made["id"], secret=made["secret"]).headers["X-Subject-Token"]
    assert make(nobody.with_token(token), admin, name="second")[1].status == 403
    assert nobody.with_token(token).request("DELETE", f"{path}/{made['id']}").status == 403
    body = {"auth": {"identity": {"methods": ["token"], "token": {"id": token}}, "scope": "unscoped"}}
    assert nobody.request("POST", "/v3/auth/tokens", body).status == 403


def test_tokens_of_a_credential_end_with_it(
    admin: IdentityClient, demo: IdentityClient, nobody: IdentityClient
) -> None:
    expires = clock.iso_micro(clock.after(60))
    path, answer = make(demo, admin, expires_at=expires)
    made = answer.body["application_credential"]
    token = use(nobody, id=made["id"], secret=made["secret"])
    assert token.body["token"]["expires_at"] == f"{expires}Z"
    used = nobody.with_token(token.headers["X-Subject-Token"])
    assert used.request("GET", "/v3/auth/projects").status == 200
    assert demo.request("DELETE", f"{path}/{made['id']}").status == 204
    assert used.request("GET", "/v3/auth/projects").status == 401
    assert use(nobody, id=made["id"], secret=made["secret"]).status == 404
    assert demo.request("GET", f"{path}/{made['id']}").status == 404


def test_a_credential_cannot_ask_for_a_scope(
    admin: IdentityClient, demo: IdentityClient, nobody: IdentityClient
) -> None:
    made = make(demo, admin)[1].body["application_credential"]
    how = {
        "methods": ["application_credential"],
        "application_credential": {"id": made["id"], "secret": made["secret"]},
    }
    body = {"auth": {"identity": how, "scope": {"project": {"id": made["project_id"]}}}}
    response = nobody.request("POST", "/v3/auth/tokens", body)
    assert (response.status, "cannot request a scope" in response.body["error"]["message"]) == (401, True)


def test_a_system_token_cannot_be_exchanged_for_a_projects(admin: IdentityClient, nobody: IdentityClient) -> None:
    how = {"methods": ["token"], "token": {"id": login(nobody, "admin", scope={"system": {"all": True}}).token}}
    body = {"auth": {"identity": how, "scope": {"project": {"id": id_of(admin, "projects", "admin")}}}}
    assert nobody.request("POST", "/v3/auth/tokens", body).status == 403


def test_the_client_of_compute_reads_its_limits_with_a_token_for_the_system(admin: IdentityClient) -> None:
    limit = {"service_id": id_of(admin, "services", "nova"), "resource_name": "servers", "default_limit": 7}
    admin.ok("POST", "/v3/registered_limits", {"registered_limits": [limit]})
    token = FixedToken(login(admin, "admin", scope={"system": {"all": True}}).token)
    client = HttpIdentity(RestClient("identity", "http://cloud", WsgiTransport(admin.app), token))
    assert client.get_registered_limits(service="compute") == {"servers": 7}


def test_a_change_cannot_duplicate_a_registered_limit(admin: IdentityClient) -> None:
    limits = [
        {"service_id": id_of(admin, "services", "nova"), "resource_name": name, "default_limit": 1} for name in "ab"
    ]
    made = admin.request("POST", "/v3/registered_limits", {"registered_limits": limits}).body["registered_limits"]
    path = f"/v3/registered_limits/{made[1]['id']}"
    changes = ({"registered_limit": {"resource_name": name}} for name in "abc")
    assert [admin.request("PATCH", path, change).status for change in changes] == [409, 409, 200]


def test_a_limit_needs_a_registered_limit(admin: IdentityClient, demo: IdentityClient) -> None:
    service, project = id_of(admin, "services", "nova"), id_of(admin, "projects", "demo")
    place = {"service_id": service, "region_id": "RegionOne", "resource_name": "servers"}
    limit = {"limits": [{**place, "project_id": project, "resource_limit": 5}]}
    assert admin.request("POST", "/v3/limits", limit).status == 403
    registered = {"registered_limits": [{**place, "default_limit": 10}]}
    made = admin.request("POST", "/v3/registered_limits", registered)
    assert made.status == 201
    assert admin.request("POST", "/v3/registered_limits", registered).status == 409
    answer = admin.request("POST", "/v3/limits", limit)
    assert answer.status == 201
    key = answer.body["limits"][0]["id"]
    assert admin.request("PATCH", f"/v3/limits/{key}", {"limit": {"resource_limit": 7}}).status == 200
    assert [row["resource_limit"] for row in demo.get("/v3/limits?resource_name=servers")["limits"]] == [7]
    assert demo.get("/v3/registered_limits")["registered_limits"] == made.body["registered_limits"]
    assert demo.request("POST", "/v3/limits", limit).status == 403
    path = f"/v3/registered_limits/{made.body['registered_limits'][0]['id']}"
    assert admin.request("DELETE", path).status == 403
    assert admin.request("DELETE", f"/v3/limits/{key}").status == 204
    assert admin.request("DELETE", path).status == 204
    assert admin.get("/v3/limits/model")["model"]["name"] == "flat"


def test_a_limit_of_something_unknown_is_refused_whole(admin: IdentityClient) -> None:
    service = id_of(admin, "services", "nova")
    rows = [
        {"service_id": service, "resource_name": "a", "default_limit": 1},
        {"service_id": "none", "resource_name": "b", "default_limit": 1},
    ]
    assert admin.request("POST", "/v3/registered_limits", {"registered_limits": rows}).status == 400
    assert admin.get("/v3/registered_limits")["registered_limits"] == []
