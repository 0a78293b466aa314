"""The identity resources that Terraform and Ansible manage, in the embedded identity service and in Keystone."""

import pytest

from kilonova.core import ids
from tests.contract.clients.cases import ABSENT, fields

pytestmark = pytest.mark.slow(sample=2)
PASSWORD = "contract-password"
ENFORCES = {"OpenStack-Identity-Access-Rules": "1.0"}


class Keystone:
    """Requests to the identity service with one token. Paths begin after /v3."""

    def __init__(self, cloud, ctx, undo):
        self._rest, self._path, self._undo = cloud.rest("keystone", ctx), cloud.clients.identity._path, undo

    def request(self, method, path, body=None, **headers):
        return self._rest.request(method, self._path(path), json=body, headers=headers)

    def status(self, method, path, body=None, **headers):
        return self.request(method, path, body, **headers).status

    def get(self, path):
        return self._rest.get(self._path(path))

    def ids(self, path):
        """The sorted ids in a list."""
        return sorted(row["id"] for row in self.get(path)[path.partition("?")[0].rpartition("/")[2]])

    def make(self, noun, under="", **values):
        named = {} if noun in ("region", "endpoint") else {"name": ids.new_hex()}
        path = f"{under}/{noun}s"
        made = self._rest.call("POST", self._path(path), json={noun: named | values})[noun]
        self._undo(self.request, "DELETE", f"{path}/{made['id']}")
        if noun == "domain" or values.get("is_domain"):
            self._undo(self.request, "PATCH", f"{path}/{made['id']}", {noun: {"enabled": False}})
        return made

    def change(self, noun, key, **values):
        return self._rest.call("PATCH", self._path(f"/{noun}s/{key}"), json={noun: values})[noun]

    def login(self, user, **scope):
        identity = {"methods": ["password"], "password": {"user": {"id": user, "password": PASSWORD}}}
        return self.request(
            "POST", "/auth/tokens", {"auth": {"identity": identity} | ({"scope": scope} if scope else {})}
        )

    def roles(self, user, **scope):
        """The names of the roles in a new token; None if the login is refused."""
        answer = self.login(user, **scope)
        return {role["name"] for role in answer.json()["token"]["roles"]} if answer.status == 201 else None


@pytest.fixture
def admin(cloud, undo):
    return Keystone(cloud, cloud.admin, undo)


@pytest.fixture
def user(admin):
    return admin.make("user", password=PASSWORD)["id"]


@pytest.fixture
def member_role(admin):
    return admin.ids("/roles?name=member")[0]


def get_token(answer):
    return answer.headers["x-subject-token"]


def test_a_group_has_members(admin, user):
    group = admin.make("group", description="d")
    fields(group, {"domain_id": "default", "description": "d"})
    key, membership = group["id"], f"/groups/{group['id']}/users/{user}"
    assert admin.status("POST", "/groups", {"group": {"name": group["name"]}}) == 409
    assert admin.change("group", key, description="e") == group | {"description": "e"}
    assert admin.ids(f"/groups?name={group['name']}&domain_id=default") == [key]
    assert [admin.status(method, membership) for method in ("GET", "PUT", "PUT", "HEAD")] == [404, 204, 204, 204]
    assert (admin.ids(f"/groups/{key}/users"), admin.ids(f"/users/{user}/groups")) == ([user], [key])
    assert admin.status("PUT", f"/groups/{key}/users/{ABSENT}") == 404
    assert [admin.status("DELETE", membership) for _ in range(2)] == [204, 404]
    assert admin.ids(f"/groups/{key}/users") == []


@pytest.mark.parametrize("kind", ["project", "domain", "system"])
def test_members_have_the_roles_of_their_group(admin, user, member_role, kind):
    group, target = admin.make("group")["id"], admin.make("project")["id"] if kind == "project" else "default"
    scope = {"system": {"all": True}} if kind == "system" else {kind: {"id": target}}
    roles = ("/system" if kind == "system" else f"/{kind}s/{target}") + f"/groups/{group}/roles"
    assert admin.status("PUT", f"{roles}/{member_role}") == 204
    assert admin.ids(roles) == [member_role]
    assert admin.roles(user, **scope) is None
    admin.request("PUT", f"/groups/{group}/users/{user}")
    assert admin.roles(user, **scope) == {"member", "reader"}
    (listed,) = admin.get(f"/role_assignments?group.id={group}")["role_assignments"]
    fields(listed, {"group": {"id": group}, "role": {"id": member_role}, "scope": scope})
    assert [admin.status("DELETE", f"{roles}/{member_role}") for _ in range(2)] == [204, 404]
    assert admin.roles(user, **scope) is None


@pytest.mark.parametrize("ending", ["membership", "grant", "group"])
def test_a_token_ends_with_the_access_through_a_group(cloud, admin, user, member_role, ending):
    group, project = admin.make("group")["id"], admin.make("project")["id"]
    paths = {
        "membership": f"/groups/{group}/users/{user}",
        "grant": f"/projects/{project}/groups/{group}/roles/{member_role}",
    }
    for path in paths.values():
        admin.request("PUT", path)
    token = get_token(admin.login(user, project={"id": project}))
    assert cloud.clients.identity.validate(token) is not None
    assert admin.status("DELETE", paths.get(ending, f"/groups/{group}")) == 204
    assert cloud.clients.identity.validate(token) is None


def test_effective_assignments_name_the_members_of_groups(admin, user, member_role):
    group, project = admin.make("group"), admin.make("project")["id"]
    admin.request("PUT", f"/groups/{group['id']}/users/{user}")
    admin.request("PUT", f"/projects/{project}/groups/{group['id']}/roles/{member_role}")
    assert admin.get(f"/role_assignments?user.id={user}")["role_assignments"] == []
    (named,) = admin.get(f"/role_assignments?scope.project.id={project}&include_names")["role_assignments"]
    assert named["group"] == {"id": group["id"], "name": group["name"], "domain": {"id": "default", "name": "Default"}}
    for query in (f"user.id={user}", f"scope.project.id={project}"):
        found = admin.get(f"/role_assignments?{query}&effective&include_names")["role_assignments"]
        assert {(row["user"]["id"], row["role"]["name"]) for row in found} == {(user, "member"), (user, "reader")}
        assert found[0]["links"]["membership"].endswith(f"/groups/{group['id']}/users/{user}")
    assert admin.ids(f"/users/{user}/projects") == [project]
    assert admin.status("GET", f"/role_assignments?group.id={group['id']}&effective") == 400


@pytest.mark.parametrize("kind", ["project", "domain"])
def test_an_inherited_role_applies_below_its_target(admin, user, member_role, kind):
    domain = admin.make("domain")["id"]
    top = admin.make("project", domain_id=domain)["id"]
    middle = admin.make("project", domain_id=domain, parent_id=top)["id"]
    bottom = admin.make("project", domain_id=domain, parent_id=middle)["id"]
    target, heirs = (top, [middle, bottom]) if kind == "project" else (domain, [top, middle, bottom])
    grant = f"/OS-INHERIT/{kind}s/{target}/users/{user}/roles/{member_role}/inherited_to_projects"
    assert [admin.status(method, grant) for method in ("GET", "PUT", "HEAD")] == [404, 204, 204]
    assert admin.roles(user, project={"id": bottom}) == {"member", "reader"}
    assert admin.roles(user, **{kind: {"id": target}}) is None
    assert admin.ids(f"/users/{user}/projects") == sorted(heirs)
    (listed,) = admin.get(f"/role_assignments?user.id={user}")["role_assignments"]
    assert listed["scope"] == {kind: {"id": target}, "OS-INHERIT:inherited_to": "projects"}
    assert admin.status("DELETE", grant) == 204
    assert admin.roles(user, project={"id": bottom}) is None


def test_projects_form_a_tree_within_a_domain(admin):
    domain = admin.make("domain")["id"]
    parent = admin.make("project", domain_id=domain)["id"]
    fields(admin.make("project", domain_id=domain, parent_id=parent), {"domain_id": domain, "parent_id": parent})
    assert admin.status("POST", "/projects", {"project": {"name": "x", "parent_id": parent}}) == 400
    assert admin.status("PATCH", f"/projects/{parent}", {"project": {"domain_id": "default"}}) == 400
    assert admin.status("DELETE", f"/projects/{parent}") == 403


def test_a_project_with_is_domain_is_a_domain(admin):
    made = admin.make("project", is_domain=True, tags=["a"])
    fields(made, {"is_domain": True, "domain_id": None, "parent_id": None, "tags": ["a"]})
    assert admin.get(f"/projects/{made['id']}")["project"] == made
    fields(admin.get(f"/domains/{made['id']}")["domain"], {"name": made["name"], "tags": ["a"]})
    assert admin.ids(f"/projects?name={made['name']}&is_domain=true") == [made["id"]]
    assert admin.ids(f"/projects?name={made['name']}") == []
    assert (
        admin.status("POST", "/projects", {"project": {"name": "x", "is_domain": True, "parent_id": "default"}}) == 400
    )
    assert admin.change("project", made["id"], enabled=False)["enabled"] is False
    assert (admin.status("DELETE", f"/projects/{made['id']}"), admin.status("GET", f"/domains/{made['id']}")) == (
        204,
        404,
    )


def test_projects_are_filtered_by_tags(admin):
    domain = admin.make("domain")["id"]
    both, one, none = (admin.make("project", domain_id=domain, tags=tags)["id"] for tags in (["a", "b"], ["a"], ["c"]))
    expected = {"tags": [both], "tags-any": [both, one], "not-tags": [one, none], "not-tags-any": [none]}
    for name, keys in expected.items():
        assert admin.ids(f"/projects?domain_id={domain}&{name}=a,b") == sorted(keys), name
    many = ",".join(["a", *map(str, range(100))])  # more than a project can have
    expected = {"tags": [], "tags-any": [both, one], "not-tags": [both, one, none], "not-tags-any": [none]}
    for name, keys in expected.items():
        assert admin.ids(f"/projects?domain_id={domain}&{name}={many}") == sorted(keys), name


def test_a_role_of_a_domain_is_listed_and_assigned_only_there(admin, user):
    domain, project = admin.make("domain")["id"], admin.make("project")["id"]
    role = admin.make("role", name="admin", domain_id=domain)
    assert role["domain_id"] == domain
    assert admin.ids(f"/roles?domain_id={domain}") == [role["id"]]
    assert role["id"] not in admin.ids("/roles?name=admin")
    assert admin.status("PUT", f"/projects/{project}/users/{user}/roles/{role['id']}") == 403
    inside = admin.make("project", domain_id=domain)["id"]
    assert admin.status("PUT", f"/projects/{inside}/users/{user}/roles/{role['id']}") == 204
    assert admin.roles(user, project={"id": inside}) is None


@pytest.mark.parametrize("noun", ["project", "role", "domain"])
def test_an_immutable_resource_only_lets_that_option_change(admin, noun):
    made = admin.make(noun, options={"immutable": True})
    assert made["options"] == {"immutable": True}
    assert admin.status("PATCH", f"/{noun}s/{made['id']}", {noun: {"description": "x"}}) == 403
    assert admin.status("DELETE", f"/{noun}s/{made['id']}") == 403
    assert admin.change(noun, made["id"], options={"immutable": None})["options"] == {}
    assert admin.change(noun, made["id"], description="x")["description"] == "x"


def test_options_of_a_user_are_merged_and_checked(admin):
    options = {"ignore_password_expiry": True, "ignore_change_password_upon_first_use": True}
    made = admin.make("user", options=options | {"ignore_lockout_failure_attempts": False})
    changed = admin.change("user", made["id"], options={"lock_password": True, "ignore_lockout_failure_attempts": None})
    assert changed["options"] == options | {"lock_password": True}
    for bad in ({"colour": True}, {"lock_password": "yes"}, {"multi_factor_auth_rules": [[]]}):
        assert admin.status("PATCH", f"/users/{made['id']}", {"user": {"options": bad}}) == 400
    for query in ("idp_id=x", "password_expires_at=lt:2999-01-01T00:00:00Z"):
        assert admin.ids(f"/users?name={made['name']}&{query}") == []
    assert admin.status("GET", "/users?password_expires_at=lt:soon") == 400


def test_a_login_needs_the_available_methods_of_a_multi_factor_rule(admin, user):
    for options, status in (
        ({"multi_factor_auth_rules": [["password", "token"]]}, 401),
        ({"multi_factor_auth_enabled": False}, 201),
        ({"multi_factor_auth_enabled": True, "multi_factor_auth_rules": [["password", "totp"]]}, 201),
    ):
        fields(admin.change("user", user, options=options)["options"], options)
        assert admin.login(user).status == status, options


def test_the_catalogue_shows_enabled_services_and_endpoints(cloud, admin):
    region, service = (
        admin.make("region", id=ids.new_hex())["id"],
        admin.make("service", type="contract", description="d"),
    )
    values = {"service_id": service["id"], "interface": "public", "url": "http://127.0.0.1:1/$(project_id)s"}
    endpoint = admin.make("endpoint", region_id=region, name="n", **values)
    fields(endpoint, values | {"region": region, "region_id": region, "enabled": True, "name": "n"})

    def urls():
        entries = [row for row in admin.get("/auth/catalog")["catalog"] if row["id"] == service["id"]]
        return [[endpoint["url"] for endpoint in row["endpoints"]] for row in entries]

    assert urls() == [[f"http://127.0.0.1:1/{cloud.admin.project_id}"]]
    admin.change("endpoint", endpoint["id"], url="http://127.0.0.1:2")
    assert urls() == [["http://127.0.0.1:2"]]
    admin.change("endpoint", endpoint["id"], enabled=False)
    assert urls() == [[]]
    assert admin.change("service", service["id"], enabled=False) == service | {"enabled": False}
    assert urls() == []
    assert admin.ids(f"/endpoints?service_id={service['id']}&interface=public&region_id={region}") == [endpoint["id"]]
    assert admin.status("DELETE", f"/regions/{region}") == 403
    assert admin.status("DELETE", f"/services/{service['id']}") == 204
    assert admin.status("GET", f"/endpoints/{endpoint['id']}") == 404


def test_an_endpoint_is_checked_and_may_create_its_region(admin, undo):
    region = ids.new_hex()
    undo(admin.request, "DELETE", f"/regions/{region}")
    values = {
        "service_id": admin.make("service", type="contract")["id"],
        "interface": "admin",
        "url": "http://127.0.0.1:1",
    }
    for bad in ({"service_id": "none"}, {"region_id": region}, {"interface": "x"}, {"url": "x"}, {"url": "a:$(x)s"}):
        assert admin.status("POST", "/endpoints", {"endpoint": values | bad}) == 400, bad
    assert admin.make("endpoint", **values)["region_id"] is None
    assert admin.make("endpoint", region=region, **values)["region_id"] == region
    assert admin.status("GET", f"/regions/{region}") == 200


def test_regions_form_a_tree(admin):
    parent = admin.make("region", description="d")["id"]
    child = admin.make("region", id=ids.new_hex(), parent_region_id=parent)["id"]
    assert admin.ids(f"/regions?parent_region_id={parent}") == [child]
    assert admin.status("POST", "/regions", {"region": {"id": child}}) == 409
    assert admin.status("POST", "/regions", {"region": {"parent_region_id": "none"}}) == 404
    assert admin.status("PATCH", f"/regions/{parent}", {"region": {"parent_region_id": child}}) == 400
    assert admin.status("DELETE", f"/regions/{parent}") == 204
    assert child not in admin.ids("/regions")


def test_a_new_service_takes_limits_in_a_new_region(cloud, admin, undo):
    region, service = admin.make("region")["id"], admin.make("service", type="contract")["id"]
    values = {"service_id": service, "region_id": region, "resource_name": "things"}
    for plural, more in (
        ("registered_limits", {"default_limit": 1}),
        ("limits", {"resource_limit": 2, "project_id": cloud.member.project_id}),
    ):
        (made,) = admin.request("POST", f"/{plural}", {plural: [values | more]}).json()[plural]
        undo(admin.request, "DELETE", f"/{plural}/{made['id']}")
        fields(made, values | more)
        assert admin.ids(f"/{plural}?service_id={service}") == [made["id"]]


def test_access_rules_are_shared_by_credentials_and_shown_to_services_that_enforce_them(cloud, admin, undo):
    own, under = Keystone(cloud, cloud.member, undo), f"/users/{cloud.member.user_id}"
    rule = {"service": "compute", "method": "GET", "path": f"/v2.1/{ids.new_hex()}/*"}
    first = own.make("application_credential", under, access_rules=[rule])
    (stored,) = first["access_rules"]
    fields(stored, rule | {"id": str})
    second = own.make("application_credential", under, access_rules=[{"id": stored["id"]}])
    assert second["access_rules"] == [stored]
    assert stored["id"] in own.ids(f"{under}/access_rules")
    identity = {
        "methods": ["application_credential"],
        "application_credential": {"id": first["id"], "secret": first["secret"]},
    }
    subject = {"X-Subject-Token": get_token(own.request("POST", "/auth/tokens", {"auth": {"identity": identity}}))}
    assert admin.status("GET", "/auth/tokens", **subject) == 404
    token = admin.request("GET", "/auth/tokens", **subject, **ENFORCES).json()["token"]
    assert token["application_credential"]["access_rules"] == [stored]
    path = f"{under}/access_rules/{stored['id']}"
    for credential in (first, second):
        assert own.status("DELETE", path) == 403
        own.request("DELETE", f"{under}/application_credentials/{credential['id']}")
    assert (own.status("DELETE", path), own.status("GET", path)) == (204, 404)
