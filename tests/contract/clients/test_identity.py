"""The identity client with the embedded identity service and with Keystone."""

import pytest

from kilonova.clients.identity import HttpIdentity
from kilonova.clients.rest import RemoteForbidden
from kilonova.core import ids
from tests.contract.clients.cases import ABSENT, covers, fields, refusal

RESOURCE = "class:CUSTOM_CONTRACT"


@pytest.fixture
def service(cloud):
    return cloud.clients.identity


@pytest.fixture
def call(cloud, service):
    """Sends a request as an administrator. The path begins after /v3."""
    rest = cloud.rest("keystone", cloud.admin)
    return lambda method, path, **options: rest.call(method, service._path(path), **options)


@pytest.fixture
def create(call, undo):
    def make(noun, *, in_list=False, **values):
        answer = call("POST", f"/{noun}s", json={f"{noun}s": [values]} if in_list else {noun: values})
        made = (answer[f"{noun}s"][0] if in_list else answer[noun])["id"]
        undo(call, "DELETE", f"/{noun}s/{made}")
        return made

    return make


@covers(HttpIdentity, "validate")
def test_a_token_names_its_user_project_and_implied_roles(cloud, service, member):
    for client in (service, member):
        token = client.validate(cloud.member.auth_token)
        fields(token, {"expires_at": str, "issued_at": str, "methods": ["password"], "is_domain": False})
        domain = {"id": "default", "name": "Default"}
        fields(token["user"], {"id": cloud.member.user_id, "name": "demo", "domain": domain})
        fields(token["project"], {"id": cloud.member.project_id, "name": "demo", "domain": domain})
        assert {role["name"] for role in token["roles"]} == {"member", "reader"}
    (images,) = (one for one in token["catalog"] if one["type"] == "image")
    fields(images["endpoints"][0], {"interface": str, "region_id": "RegionOne", "url": str})
    assert (service.validate("nonsense"), cloud.status) == (None, 404)
    assert refusal(cloud, member.validate, cloud.other.auth_token) == (403, RemoteForbidden)


@covers(HttpIdentity, "as_user", "validate")
def test_a_revoked_token_is_not_valid(cloud, service, call):
    ctx = cloud.context("demo", "demo")
    call("DELETE", "/auth/tokens", headers={"X-Subject-Token": ctx.auth_token})
    assert (service.as_user(cloud.admin).validate(ctx.auth_token), cloud.status) == (None, 404)


@covers(HttpIdentity, "get_tokens_url")
def test_users_log_in_at_the_url_of_tokens(service):
    assert service.get_tokens_url().endswith("/v3/auth/tokens")
    assert service.get_tokens_url().count("/v3") == 1


@covers(HttpIdentity, "get_project", "project_exists", "list_projects")
def test_the_service_sees_all_projects_and_a_member_its_own(cloud, service, member, create):
    name = f"contract-{ids.new_hex()[:8]}"
    key = create("project", name=name, domain_id="default", tags=["a"], compute_zones="one,two")
    expected = {"id": key, "name": name, "domain_id": "default", "enabled": True, "tags": ["a"]}
    (listed,) = service.list_projects(name)
    for shown in (listed, service.get_project(key)):
        fields(shown, expected | {"compute_zones": "one,two"})
    assert {key, cloud.member.project_id} <= {project["id"] for project in service.list_projects()}
    assert (service.get_project(ABSENT), cloud.status) == (None, 404)
    asked = [(service, key), (service, ABSENT), (member, cloud.member.project_id), (member, key), (member, ABSENT)]
    found = [(client.project_exists(project), cloud.status) for client, project in asked]
    assert found == [(True, 200), (False, 404), (True, 200), (True, 403), (True, 403)]
    assert member.get_project(cloud.member.project_id)["name"] == "demo"
    assert refusal(cloud, member.get_project, key) == (403, RemoteForbidden)
    assert refusal(cloud, member.list_projects) == (403, RemoteForbidden)


@covers(HttpIdentity, "get_limits", "get_registered_limits", "fetch_catalog")
def test_a_projects_limit_overrides_the_registered_one_of_its_service_and_region(cloud, service, member, call, create):
    (images,) = call("GET", "/services?type=image")["services"]
    place = {"service_id": images["id"], "resource_name": RESOURCE, "in_list": True}
    create("registered_limit", default_limit=1, **place)
    create("registered_limit", default_limit=2, region_id="RegionOne", **place)
    create("limit", resource_limit=-1, region_id="RegionOne", project_id=cloud.member.project_id, **place)
    for client in (service, member):
        assert images["id"] in [entry["id"] for entry in client.fetch_catalog()]
        registered = [client.get_registered_limits(region, "image")[RESOURCE] for region in ("RegionOne", "Elsewhere")]
        assert registered == [2, 1]
        assert client.get_limits(cloud.member.project_id, "RegionOne", "image")[RESOURCE] == -1
        assert client.get_limits(cloud.other.project_id, "RegionOne", "image")[RESOURCE] == 2
        assert RESOURCE not in client.get_limits(cloud.member.project_id, "RegionOne", "compute")
    assert service.as_user(cloud.other).get_limits(cloud.member.project_id, "RegionOne")[RESOURCE] == 2
