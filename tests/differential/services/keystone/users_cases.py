"""Users, their passwords, and groups."""

from tests.differential.services.client import USER_PASSWORD
from tests.differential.services.keystone.accounts import (
    UNKNOWN,
    add_user,
    by_password,
    find_role,
    log_in,
    make,
    renew,
    try_creates,
    try_updates,
    validate,
    vary,
)

_NAMED = vary(name=["", " ", "x" * 256, None], description=[None, "", "text", 1], colour=["red", None])
_RULES = "multi_factor_auth_rules"
_USER = _NAMED + vary(
    enabled=[False, None, "true", 0],
    password=[None, "", 1],
    default_project_id=[UNKNOWN, "default", "", None],
    email=["not an address"],
    federated=[[], "text", [{"idp_id": "none", "protocols": [{"protocol_id": "p", "unique_id": "u"}]}]],
    options=[None, {"lock_password": True}, {"lock_password": None}, {"immutable": True}, {_RULES: [["a", "b"]]}],
)


def case_create(run):
    rules = [{"options": {_RULES: rules}} for rules in ([], [[]], [["a", "a"]], [["a"], ["a"]], ["a"])]
    others = vary(domain_id=[None, "", UNKNOWN, run.project], name=[f" {run.unique('spaced')} ", run.unique("n0")])
    try_creates(run, "user", [{}, *_USER, *rules, *others, {"a-b:c": 1}, {"password_expires_at": None}])


def case_update(run):
    user = make(run, "user", "u")
    fixed = vary(id=[user, UNKNOWN], domain_id=["default", UNKNOWN], name=[run.unique("admin"), f" {run.unique('v')}"])
    try_updates(run.admin, "user", user, [{}, *_USER, *fixed])
    run.admin.patch(f"/users/{UNKNOWN}", {"user": {"description": "x"}})
    for path in ("", "/projects", "/groups", "/application_credentials", "/access_rules"):
        run.admin.get(f"/users/{UNKNOWN}{path}")
    run.admin.delete(f"/users/{UNKNOWN}")


def case_filters(run):
    domain = make(run, "domain", "d")
    make(run, "user", "on", domain_id=domain, email="a@example.org")
    make(run, "user", "off", domain_id=domain, enabled=False)
    for query in (
        *("", "enabled=false", "enabled=maybe", f"name={run.unique('on')}", "name=", "name__startswith=of"),
        *("email=b@example.org", "description=x", "idp_id=none", "unique_id=none"),
        *(f"password_expires_at={text}" for text in ("lt:2040-01-01T00:00:00Z", "xx:2040-01-01T00:00:00Z", "soon")),
    ):
        run.admin.get(f"/users?domain_id={domain}&{query}")


def case_password(run):
    scope = {"project": {"id": run.project}}
    client = add_user(run, "u", "member", scope)
    user = client.user_id
    path, right = f"/users/{user}/password", {"original_password": USER_PASSWORD, "password": USER_PASSWORD}
    for fields in ({"password": "x"}, right | {"password": None}, right | {"a": 1}, right | {"original_password": "x"}):
        client.post(path, {"user": fields})
    client.post(path, {"user": right})
    validate(run, client)
    for sender in (run.anonymous, run.other):
        sender.post(path, {"user": right})
    run.anonymous.post(f"/users/{UNKNOWN}/password", {"user": right})
    for fields in ({"description": "x"}, {"enabled": True}, {"password": USER_PASSWORD}, {"enabled": False}):
        client = renew(run, user, scope)
        run.admin.patch(f"/users/{user}", {"user": fields})
        validate(run, client)
    log_in(run, by_password(user))
    run.anonymous.post(path, {"user": right})
    run.admin.patch(f"/users/{user}", {"user": {"enabled": True, "options": {"lock_password": True}}})
    validate(run, client)
    renew(run, user, scope).post(path, {"user": right})
    run.admin.patch(f"/users/{user}", {"user": {"password": None}})
    log_in(run, by_password(user))


def case_default_project(run):
    project = make(run, "project", "home")
    user = make(run, "user", "u", password=USER_PASSWORD, default_project_id=project)
    log_in(run, by_password(user))
    run.admin.put(f"/projects/{project}/users/{user}/roles/{find_role(run, 'reader')}")
    log_in(run, by_password(user))
    unscoped = log_in(run, by_password(user), "unscoped")
    run.admin.patch(f"/projects/{project}", {"project": {"enabled": False}})
    log_in(run, by_password(user))
    unscoped.get("/auth/projects")
    unscoped.get("/auth/projects?name=other")
    for query in ("", "?enabled=true", "?name=other", "?domain_id=default", "?name__contains=home"):
        run.admin.get(f"/users/{user}/projects{query}")
    run.admin.delete(f"/projects/{project}")
    run.admin.get(f"/users/{user}")


def case_groups(run):
    others = vary(domain_id=[None, UNKNOWN], name=[f" {run.unique('s')} ", run.unique("n0"), run.unique("g" * 60)])
    try_creates(run, "group", [{}, *_NAMED, *others])
    group = make(run, "group", "g")
    fixed = vary(id=[group, UNKNOWN], domain_id=["default", UNKNOWN, None], name=[run.unique("n0")])
    try_updates(run.admin, "group", group, [{}, *_NAMED, *fixed])
    run.admin.get(f"/groups?name={run.unique('g')}&description=other")
    run.admin.delete(f"/groups/{UNKNOWN}")


def case_members(run):
    admin, group, scope = run.admin, make(run, "group", "g"), {"project": {"id": run.project}}
    client = add_user(run, "u", "reader", scope)
    path = f"/groups/{group}/users/{client.user_id}"
    for method in ("HEAD", "GET", "DELETE", "PUT", "PUT", "HEAD", "GET"):
        admin.request(method, path)
    for method in ("PUT", "GET", "DELETE"):
        admin.request(method, f"/groups/{group}/users/{UNKNOWN}")
        admin.request(method, f"/groups/{UNKNOWN}/users/{client.user_id}")
    for query in ("", "?enabled=false", "?name=other"):
        admin.get(f"/groups/{group}/users{query}")
        admin.get(f"/users/{client.user_id}/groups{query}")
    admin.get(f"/groups/{UNKNOWN}/users")
    admin.put(f"/projects/{run.project}/groups/{group}/roles/{find_role(run, 'member')}")
    for removed in (path, f"/groups/{group}"):
        admin.put(path)
        client = renew(run, client.user_id, scope)
        validate(run, client)
        admin.delete(removed)
        validate(run, client)
    admin.get(f"/role_assignments?group.id={group}")
