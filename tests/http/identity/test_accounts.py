"""Domains, projects, users, roles and grants: authorization and response formats."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.embedded.identity.app import NOT_SERVED
from kilonova.embedded.identity.bootstrap import bootstrap
from kilonova.embedded.identity.model import Identity
from kilonova.embedded.identity.tables import USERS
from kilonova.embedded.resource.unimplemented import UnimplementedApi
from tests.http.identity.client import BASE, PASSWORD, SERVICE_PASSWORD, IdentityClient, id_of, login, password_login

pytestmark = pytest.mark.slow(sample=4)


@pytest.mark.parametrize(("path", "status"), [("", 300), ("/", 300), ("/v3", 200), ("/v3/", 200)])
def test_version_discovery_needs_no_token(nobody: IdentityClient, path: str, status: int) -> None:
    answer = nobody.request("GET", path)
    assert answer.status == status
    version = answer.body["version"] if status == 200 else answer.body["versions"]["values"][0]
    assert version["id"].startswith("v3.")
    assert version["status"] == "stable"
    assert version["links"] == [{"rel": "self", "href": f"{BASE}/identity/v3/"}]


def test_a_new_deployment_has_its_accounts(admin: IdentityClient) -> None:
    assert {row["name"] for row in admin.get("/v3/projects")["projects"]} == {"admin", "demo", "alt_demo", "service"}
    assert {row["name"] for row in admin.get("/v3/users")["users"]} == {
        "admin",
        "demo",
        "alt_demo",
        "nova",
        "placement",
        "glance",
        "neutron",
        "cinder",
    }
    assert {row["name"] for row in admin.get("/v3/roles")["roles"]} == {
        "admin",
        "manager",
        "member",
        "reader",
        "service",
    }
    assert admin.get("/v3/domains?name=Default")["domains"][0]["id"] == "default"
    assert [row["id"] for row in admin.get("/v3/regions")["regions"]] == ["RegionOne"]
    assert {row["type"] for row in admin.get("/v3/services?type=compute")["services"]} == {"compute"}
    service = id_of(admin, "services", "nova")
    assert len(admin.get(f"/v3/endpoints?service_id={service}&interface=public")["endpoints"]) == 1


def test_starting_again_changes_nothing_but_the_addresses(identity: Identity, admin: IdentityClient) -> None:
    def state() -> list[Any]:
        return [
            admin.get(f"/v3/{noun}")[noun]
            for noun in ("users", "projects", "roles", "services", "role_assignments", "domains")
        ]

    before, endpoints = state(), admin.get("/v3/endpoints")["endpoints"]
    bootstrap(
        identity,
        admin_password="ignored",
        service_password=SERVICE_PASSWORD,
        base_url="https://other:1",
        urls={"image": "https://images/v2"},
    )
    assert state() == before
    after = admin.get("/v3/endpoints")["endpoints"]
    assert [row["id"] for row in after] == [row["id"] for row in endpoints]
    image = id_of(admin, "services", "glance")
    assert {row["url"] for row in after if row["service_id"] == image} == {"https://images/v2"}
    assert all(row["url"].startswith("https://other:1/") for row in after if row["service_id"] != image)


def test_a_start_always_sets_the_service_password_and_the_admin_password_on_request(
    identity: Identity, nobody: IdentityClient
) -> None:
    bootstrap(identity, admin_password="new", service_password="changed", base_url=BASE, reset_admin=True)
    login(nobody, "nova", "changed", scope="service")
    login(nobody, "admin", "new", scope="admin")
    login(nobody, "demo", PASSWORD, scope="demo")
    assert nobody.request("POST", "/v3/auth/tokens", password_login("nova", SERVICE_PASSWORD)).status == 401


def test_a_user_is_created_shown_changed_and_deleted(admin: IdentityClient, nobody: IdentityClient) -> None:
    user = admin.make("user", name="bob", password="pw", domain_id="default", email="bob@example.org")
    assert len(user["id"]) == 32
    assert (user["name"], user["domain_id"], user["enabled"], user["email"]) == (
        "bob",
        "default",
        True,
        "bob@example.org",
    )
    assert "password" not in str(user).replace("password_expires_at", "")
    assert admin.get(f"/v3/users/{user['id']}")["user"] == user
    changed = admin.request("PATCH", f"/v3/users/{user['id']}", {"user": {"description": "x", "name": "rob"}})
    assert changed.status == 200
    assert changed.body["user"].pop("extra") == {"description": "x", "email": "bob@example.org"}
    assert changed.body["user"] == {**user, "description": "x", "name": "rob"}
    assert admin.get(f"/v3/users/{user['id']}")["user"] == changed.body["user"]
    assert login(nobody, "rob", "pw").get(f"/v3/users/{user['id']}")["user"]["name"] == "rob"
    assert admin.request("DELETE", f"/v3/users/{user['id']}").status == 204
    assert admin.request("GET", f"/v3/users/{user['id']}").status == 404
    assert admin.request("DELETE", f"/v3/users/{user['id']}").status == 404


def test_a_project_is_created_shown_changed_and_deleted(admin: IdentityClient) -> None:
    project = admin.make("project", name="p", description=None, enabled=True)
    assert (project["domain_id"], project["parent_id"], project["description"]) == ("default", "default", None)
    changed = admin.request(
        "PATCH", f"/v3/projects/{project['id']}", {"project": {"description": "d", "colour": "red"}}
    )
    assert changed.body["project"].pop("extra") == {"colour": "red"}
    assert changed.body["project"] == {**project, "description": "d", "colour": "red"}
    assert admin.get("/v3/projects?name=p")["projects"] == [changed.body["project"]]
    assert admin.get("/v3/projects?name=p&domain_id=other")["projects"] == []
    assert admin.request("DELETE", f"/v3/projects/{project['id']}").status == 204
    assert admin.request("GET", f"/v3/projects/{project['id']}").status == 404


def test_projects_are_found_by_all_of_some_tags(admin: IdentityClient) -> None:
    admin.make("project", name="p", tags=["a", "b"])
    for query, names in (("tags=a", ["p"]), ("tags=a,b", ["p"]), ("tags=a,c", []), ("enabled=true&tags=b", ["p"])):
        assert [row["name"] for row in admin.get(f"/v3/projects?{query}")["projects"]] == names
    assert admin.request("GET", "/v3/projects?enabled=perhaps").status == 400


@pytest.mark.parametrize("noun", ["project", "user", "role", "domain"])
def test_a_name_is_no_id_and_is_taken_only_once(admin: IdentityClient, noun: str) -> None:
    admin.make(noun, name="twice")
    other = admin.make(noun, name="other")
    assert admin.request("GET", f"/v3/{noun}s/twice").status == 404
    for method, path in (("POST", f"/v3/{noun}s"), ("PATCH", f"/v3/{noun}s/{other['id']}")):
        answer = admin.request(method, path, {noun: {"name": "twice"}})
        assert answer.status == 409
        assert answer.body["error"]["code"] == 409
        assert answer.body["error"]["message"].startswith(f"The {noun} twice already exists")


@pytest.mark.parametrize(("noun", "status"), [("project", 400), ("user", 404)])
def test_a_name_may_be_taken_in_each_domain(admin: IdentityClient, noun: str, status: int) -> None:
    domain = admin.make("domain", name="elsewhere")
    admin.make(noun, name="same", domain_id=domain["id"])
    admin.make(noun, name="same", domain_id="default")
    assert admin.request("POST", f"/v3/{noun}s", {noun: {"name": "x", "domain_id": "none"}}).status == status


BAD = [
    ("projects", {"project": {}}), ("projects", {"project": {"name": ""}}),
    ("projects", {"project": {"name": "x" * 65}}),
    ("projects", {"project": {"name": "x", "enabled": "yes"}}), ("users", {"user": {"name": 5}}),
    ("users", {"user": {"name": "x", "password": 1}}), ("users", {"name": "x"}), ("roles", {"role": {"name": None}}),
    ("users", []),
]  # fmt: skip


@pytest.mark.parametrize(("plural", "body"), BAD)
def test_a_malformed_body_is_400_and_makes_nothing(admin: IdentityClient, plural: str, body: Any) -> None:
    before = admin.get(f"/v3/{plural}")[plural]
    assert admin.request("POST", f"/v3/{plural}", body).status == 400
    assert admin.get(f"/v3/{plural}")[plural] == before


def test_a_domain_must_be_disabled_before_its_cascading_delete(admin: IdentityClient) -> None:
    domain = admin.make("domain", name="d")
    user = admin.make("user", name="u", domain_id=domain["id"])
    project = admin.make("project", name="p", domain_id=domain["id"])
    assert admin.request("DELETE", f"/v3/domains/{domain['id']}").status == 403
    assert admin.request("PATCH", f"/v3/domains/{domain['id']}", {"domain": {"enabled": False}}).status == 200
    assert admin.request("DELETE", f"/v3/domains/{domain['id']}").status == 204
    for path in (f"domains/{domain['id']}", f"users/{user['id']}", f"projects/{project['id']}"):
        assert admin.request("GET", f"/v3/{path}").status == 404


def test_users_see_themselves_and_nothing_else(admin: IdentityClient, demo: IdentityClient) -> None:
    own, other = id_of(admin, "users", "demo"), id_of(admin, "users", "alt_demo")
    assert demo.get(f"/v3/users/{own}")["user"]["name"] == "demo"
    assert [row["name"] for row in demo.get(f"/v3/users/{own}/projects")["projects"]] == ["demo"]
    assert demo.get(f"/v3/projects/{id_of(admin, 'projects', 'demo')}")["project"]["name"] == "demo"
    assert demo.get("/v3/domains/default")["domain"]["name"] == "Default"
    for path in (
        "users",
        "projects",
        "roles",
        "domains",
        "role_assignments",
        "services",
        "endpoints",
        f"users/{other}",
        f"users/{other}/projects",
        f"projects/{id_of(admin, 'projects', 'admin')}",
        "users/none",
        "projects/none",
        "domains/none",
    ):
        refused = demo.request("GET", f"/v3/{path}")
        assert refused.status == 403, path
        assert "the role admin" in refused.body["error"]["message"]


def test_only_administrators_change_anything(admin: IdentityClient, demo: IdentityClient) -> None:
    user, project, role = (
        id_of(admin, f"{noun}s", name) for noun, name in (("user", "demo"), ("project", "demo"), ("role", "admin"))
    )
    for method, path, body in (
        ("POST", "users", {"user": {"name": "x"}}),
        ("PATCH", f"users/{user}", {"user": {"enabled": True}}),
        ("DELETE", f"users/{user}", None),
        ("POST", "projects", {"project": {"name": "x"}}),
        ("DELETE", f"projects/{project}", None),
        ("POST", "roles", {"role": {"name": "x"}}),
        ("DELETE", f"roles/{role}", None),
        ("POST", "domains", {"domain": {"name": "x"}}),
        ("PUT", f"projects/{project}/users/{user}/roles/{role}", None),
        ("PUT", f"system/users/{user}/roles/{role}", None),
        ("PUT", f"domains/default/users/{user}/roles/{role}", None),
    ):
        assert demo.request(method, f"/v3/{path}", body).status == 403, path


def test_a_system_reader_looks_at_everything_and_changes_nothing(admin: IdentityClient, nobody: IdentityClient) -> None:
    user = admin.make("user", name="auditor", password="pw")
    admin.request("PUT", f"/v3/system/users/{user['id']}/roles/{id_of(admin, 'roles', 'reader')}")
    auditor = login(nobody, "auditor", "pw", scope={"system": {"all": True}})
    assert len(auditor.get("/v3/users")["users"]) == 9
    assert auditor.request("DELETE", f"/v3/users/{user['id']}").status == 403


@pytest.mark.parametrize("target", ["projects/{project}", "domains/default", "system"])
def test_a_grant_is_given_once_checked_listed_and_taken(admin: IdentityClient, target: str) -> None:
    user, role = id_of(admin, "users", "demo"), id_of(admin, "roles", "reader")
    roles = f"/v3/{target.format(project=id_of(admin, 'projects', 'admin'))}/users/{user}/roles"
    assert admin.request("HEAD", f"{roles}/{role}").status == 404
    assert [admin.request("PUT", f"{roles}/{role}").status for _ in range(2)] == [204, 204]
    assert admin.request("HEAD", f"{roles}/{role}").status == 204
    assert [row["name"] for row in admin.get(roles)["roles"]] == ["reader"]
    assert admin.request("DELETE", f"{roles}/{role}").status == 204
    assert admin.request("DELETE", f"{roles}/{role}").status == 404


@pytest.mark.parametrize(
    "path",
    [
        "projects/none/users/{user}/roles/{role}",
        "projects/{project}/users/none/roles/{role}",
        "projects/{project}/users/{user}/roles/none",
        "system/users/none/roles/{role}",
    ],
)
def test_a_grant_needs_everything_it_names(admin: IdentityClient, path: str) -> None:
    ids = {
        "user": id_of(admin, "users", "demo"),
        "role": id_of(admin, "roles", "reader"),
        "project": id_of(admin, "projects", "demo"),
    }
    assert admin.request("PUT", f"/v3/{path.format(**ids)}").status == 404


def test_assignments_are_filtered_expanded_and_named(admin: IdentityClient) -> None:
    user, project = id_of(admin, "users", "demo"), id_of(admin, "projects", "demo")
    path = f"/v3/role_assignments?user.id={user}&scope.project.id={project}"
    plain = admin.get(path)["role_assignments"]
    assert [(row["user"], row["scope"]) for row in plain] == [({"id": user}, {"project": {"id": project}})]
    effective = admin.get(f"{path}&effective&include_names=true")["role_assignments"]
    assert {row["role"]["name"] for row in effective} == {"member", "reader"}
    assert effective[0]["user"] == {"id": user, "name": "demo", "domain": {"id": "default", "name": "Default"}}
    reader = id_of(admin, "roles", "reader")
    assert len(admin.get(f"{path}&effective&role.id={reader}")["role_assignments"]) == 1
    assert admin.get(f"{path}&role.id={reader}")["role_assignments"] == []
    assert admin.get("/v3/role_assignments?group.id=x")["role_assignments"] == []
    assert admin.get("/v3/role_assignments?scope.system=all")["role_assignments"][0]["scope"] == {
        "system": {"all": True}
    }


def test_changing_ones_password_needs_the_old_one_and_ends_the_tokens(
    admin: IdentityClient, demo: IdentityClient
) -> None:
    path = f"/v3/users/{id_of(admin, 'users', 'demo')}/password"
    body = {"user": {"password": "fresh", "original_password": "wrong"}}
    assert demo.request("POST", path, body).status == 401
    body["user"]["original_password"] = PASSWORD
    assert demo.request("POST", path, body).status == 204
    assert demo.request("GET", "/v3/auth/projects").status == 401
    login(demo, "demo", "fresh", scope="demo")


def test_passwords_are_kept_as_hashes_and_shown_to_nobody(admin: IdentityClient, identity: Identity) -> None:
    with identity.database.read() as connection:
        hashes = [row["password_hash"] for row in USERS.find(connection)]
    assert all(value.startswith("scrypt$") for value in hashes)
    assert admin.get("/v3/users?password_hash=x")["users"] == admin.get("/v3/users")["users"]
    assert not any(value in str(admin.get("/v3/users")) for value in hashes)


@pytest.mark.parametrize("row", [row for row in NOT_SERVED if row.key], ids=lambda row: row.path)
def test_unsupported_resources_list_as_empty_and_cannot_be_created(
    admin: IdentityClient, row: UnimplementedApi
) -> None:
    path = row.path.replace("{user_id}", id_of(admin, "users", "demo"))
    shown = admin.get(path)
    assert (shown[row.key], shown["links"]["next"]) == ([], None)
    answer = admin.request("POST", path, {})
    assert answer.status == 404
    assert row.why in answer.body["error"]["message"]


@pytest.mark.parametrize("path", [row.path for row in NOT_SERVED if " " not in row.path and not row.key])
def test_what_is_not_served_is_a_clear_404(admin: IdentityClient, path: str) -> None:
    answer = admin.request("GET", path.replace("{id}", "x"))
    assert answer.status == 404
    assert "not a path that this embedded service serves" in answer.body["error"]["message"]


def test_a_locked_password_is_set_only_by_administrators(admin: IdentityClient, demo: IdentityClient) -> None:
    path = f"/v3/users/{id_of(admin, 'users', 'demo')}"
    admin.ok("PATCH", path, {"user": {"options": {"lock_password": True}}})
    body = {"user": {"password": "fresh", "original_password": PASSWORD}}
    assert demo.request("POST", f"{path}/password", body).status == 400
    admin.ok("PATCH", path, {"user": {"password": "fresh"}})
    login(demo, "demo", "fresh")


def test_a_domain_takes_its_groups_roles_and_their_grants_along(admin: IdentityClient) -> None:
    domain, before = admin.make("domain", name="d", enabled=False)["id"], admin.get("/v3/role_assignments")
    group, role = (admin.make(noun, name="x", domain_id=domain)["id"] for noun in ("group", "role"))
    demo, reader = id_of(admin, "users", "demo"), id_of(admin, "roles", "reader")
    admin.ok("PUT", f"/v3/groups/{group}/users/{demo}")
    admin.ok("PUT", f"/v3/system/groups/{group}/roles/{reader}")
    admin.ok("PUT", f"/v3/OS-INHERIT/domains/{domain}/users/{demo}/roles/{reader}/inherited_to_projects")
    admin.ok("DELETE", f"/v3/domains/{domain}")
    assert admin.get("/v3/role_assignments") == before
    assert admin.get(f"/v3/users/{demo}/groups")["groups"] == []
    assert admin.request("GET", f"/v3/roles/{role}").status == 404
