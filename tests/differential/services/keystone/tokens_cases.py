"""Logins, and the validation and revocation of tokens."""

from tests.differential.services.client import USER_PASSWORD
from tests.differential.services.keystone.accounts import (
    SYSTEM,
    TOKENS,
    UNKNOWN,
    add_user,
    by_credential,
    by_password,
    by_token,
    grant,
    log_in,
    make,
    renew,
    validate,
)


def case_password(run):
    key, name, default = run.member.user_id, run.unique("member"), {"id": "default"}
    for user in (
        *(
            {"id": key},
            {"id": UNKNOWN},
            {"id": ""},
            {"id": 1},
            {},
            {"name": name},
            {"name": "nobody", "domain": default},
        ),
        *(
            {"name": name, "domain": domain}
            for domain in (default, {"name": "Default"}, {"id": UNKNOWN}, {}, "default")
        ),
        {"id": UNKNOWN, "name": name, "domain": default},
        {"id": key, "name": "nobody", "domain": default},
        {"id": key, "name": name},
        {"name": name, "domain": {"id": "default", "name": "none"}},
        {"id": key, "domain": {}},
        {"id": key, "password": "wrong"},
        {"id": key, "password": None},
    ):
        log_in(run, {"methods": ["password"], "password": {"user": {"password": USER_PASSWORD} | user}})
    right = by_password(key)
    for identity in (
        *({}, {"methods": ["password"]}, {"methods": ["password"], "password": {}}, right | {"password": "text"}),
        *(right | {"methods": methods} for methods in ([], ["password"] * 2, ["other"], ["password", "token"], "a")),
        {"methods": ["other"], "other": {}},
        {"methods": ["password"], "password": {"user": {"id": key}}},
        right | {"token": {}},
    ):
        log_in(run, identity)
    for body in ({}, {"auth": {}}, {"auth": {"identity": right}, "other": 1}, [], b"{"):
        run.anonymous.post(TOKENS, body)
    run.anonymous.post("/auth/tokens", {"auth": {"identity": right, "scope": {"project": {"id": run.project}}}})


def case_scopes(run):
    user, domain, name = run.member.user_id, make(run, "domain", "d"), run.unique("project")
    off = make(run, "project", "off", enabled=False)
    for target in (f"projects/{off}", f"domains/{domain}"):
        grant(run, target, user, "reader")
    projects = (
        *({"id": key} for key in (run.project, run.other_project, off, UNKNOWN, domain)),
        *({"name": name, "domain": to} for to in ({"id": "default"}, {"name": "Default"}, {"id": domain}, {})),
        *({"name": name}, {}, "text", {"id": run.project, "name": "other", "domain": {"id": "default"}}),
    )
    for scope in (
        *({"project": project} for project in projects),
        *({"domain": to} for to in ({"id": domain}, {"name": run.unique("d")}, {"id": "default"}, {"name": "no"}, {})),
        *(SYSTEM, {"system": {"all": "yes"}}, {"system": "all"}, "unscoped", "other", {"unscoped": {}}, {}, [], 1),
        {"project": {"id": run.project}, "domain": {"id": domain}},
        {"project": {"id": run.project}, "other": 1},
    ):
        log_in(run, by_password(user), scope)
    run.anonymous.post(TOKENS, {"auth": {"identity": by_password(user), "scope": None}})
    grant(run, "system", user, "reader")
    for scope in (SYSTEM, {"system": {}}, {"domain": {"id": domain}}, {"project": {"id": run.project}}, "unscoped"):
        client = log_in(run, by_password(user), scope)
        for path in ("catalog", "projects", "domains", "system"):
            client.get(f"/auth/{path}")


def case_exchange(run):
    scope = {"project": {"id": run.project}}
    first = add_user(run, "u", "member", scope)
    grant(run, "system", first.user_id, "reader")
    second = log_in(run, by_token(first), "unscoped")
    third = log_in(run, by_token(second), scope)
    system = log_in(run, by_token(first), SYSTEM)
    for wanted in (scope, SYSTEM, None):
        log_in(run, by_token(system), wanted)
    log_in(run, {"methods": ["token"], "token": {"id": "wrong"}})
    for user in (first.user_id, run.other.user_id):
        log_in(run, by_password(user) | by_token(first) | {"methods": ["password", "token"]})
    for revoked in (second, first, first):
        run.admin.delete("/auth/tokens", headers={"X-Subject-Token": revoked.token})
        for client in (first, second, third):
            validate(run, client)
    first = renew(run, first.user_id, scope)
    second = log_in(run, by_token(first))
    first.delete("/auth/tokens?cascade=false", headers={"X-Subject-Token": first.token})
    validate(run, second)
    first.get("/auth/projects")


def case_validation(run):
    reader = add_user(run, "system-reader", "reader", SYSTEM)
    for client in (run.member, run.other, run.service, reader, run.admin, run.anonymous):
        for method in ("GET", "HEAD"):
            for headers in ({"X-Subject-Token": run.member.token}, {"X-Subject-Token": "wrong"}, {}):
                client.request(method, TOKENS, headers=headers)
    for client in (run.other, run.service, reader, run.member):
        client.delete("/auth/tokens", headers={"X-Subject-Token": run.member.token})
    run.admin.get(f"{TOKENS}&allow_expired=yes", headers={"X-Subject-Token": run.member.token})


def case_disabled_owners(run):
    for kind in ("project", "domain"):
        home = make(run, "domain", f"{kind}-home")
        key = home if kind == "domain" else make(run, "project", "p", domain_id=home)
        scope = {kind: {"id": key}}
        client = add_user(run, f"{kind}-user", "reader", scope)
        resident = add_user(run, f"{kind}-resident", "reader", {"project": {"id": run.project}}, home)
        for enabled in (False, True):
            run.admin.patch(f"/{kind}s/{key}", {kind: {"enabled": enabled}})
            log_in(run, by_password(client.user_id), scope)
            log_in(run, by_password(resident.user_id))
            if not enabled:
                validate(run, client)
                validate(run, resident)


def case_multi_factor_rules(run):
    user, body = run.member.user_id, {"application_credential": {"name": "a", "secret": "chosen"}}
    credential = run.member.create(f"/users/{user}/application_credentials", body)
    for options in (
        {"multi_factor_auth_rules": [["password", "token"]]},
        {"multi_factor_auth_enabled": False},
        {"multi_factor_auth_rules": [["password", "other"]], "multi_factor_auth_enabled": True},
        {"multi_factor_auth_rules": [["other"]]},
        {"multi_factor_auth_rules": [["password", "mapped"]]},
        {"multi_factor_auth_rules": [["token"], ["password"]]},
    ):
        run.admin.patch(f"/users/{user}", {"user": {"options": options}})
        log_in(run, by_password(user))
        log_in(run, by_credential(credential))
