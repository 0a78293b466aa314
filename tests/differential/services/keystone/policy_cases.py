"""What tokens for a domain, for the system and without a scope may do."""

from tests.differential.services.keystone.accounts import SYSTEM, UNKNOWN, add_user, find_role, make, renew


def _try_requests(run, role, scope_kind):
    """Send reads and changes in the caller's domain and in another one."""
    domain = make(run, "domain", "d")
    scope = {"domain": {"domain": {"id": domain}}, "system": SYSTEM, "project": {"project": {"id": run.project}}}
    client = add_user(run, "caller", role, scope[scope_kind], domain)
    for number, home in enumerate((domain, make(run, "domain", "foreign"))):
        keys = {kind: make(run, kind, f"{kind}{number}", domain_id=home) for kind in ("project", "user", "group")}
        client.get(f"/domains/{home}")
        for kind, key in keys.items():
            client.get(f"/{kind}s?domain_id={home}")
            client.get(f"/{kind}s/{key}")
            client.post(f"/{kind}s", {kind: {"name": run.unique("new"), "domain_id": home}})
            client.patch(f"/{kind}s/{key}", {kind: {"description": "x"}})
        user, membership = f"users/{keys['user']}", f"/groups/{keys['group']}/users"
        grants = f"/projects/{keys['project']}/{user}/roles"
        for name in ("service", "member"):
            client.put(f"{grants}/{find_role(run, name)}")
        client.put(f"{membership}/{keys['user']}")
        for path in (
            grants,
            membership,
            f"/{user}/groups",
            f"/{user}/projects",
            f"/role_assignments?user.id={keys['user']}",
        ):
            client.get(path)
        for path in (f"{grants}/{find_role(run, 'member')}", f"{membership}/{keys['user']}"):
            client.head(path)
            client.delete(path)
        for kind, key in keys.items():
            client.delete(f"/{kind}s/{key}")
    _try_global_requests(run, client, domain)


def _try_global_requests(run, client, domain):
    for path in (
        *("/roles?name=member", f"/roles?domain_id={domain}", f"/roles/{find_role(run, 'member')}"),
        *(f"/{plural}/{UNKNOWN}" for plural in ("roles", "services", "endpoints", "regions", "users", "limits")),
        *(f"/domains?name={run.unique('foreign')}", "/services?type=none", f"/system/users/{client.user_id}/roles"),
        *(f"/users/{client.user_id}/{below}" for below in ("application_credentials", "access_rules")),
        *(f"/OS-TRUST/trusts?trustor_user_id={client.user_id}", f"/users/{run.admin.user_id}/access_rules"),
    ):
        client.get(path)
    for kind in ("domain", "role", "user", "project"):
        client.post(f"/{kind}s", {kind: {"name": run.unique("global")}})
    client.patch(f"/domains/{domain}", {"domain": {"description": "x"}})
    client.delete(f"/regions/{UNKNOWN}")


def case_domain_reader(run):
    _try_requests(run, "reader", "domain")


def case_domain_manager(run):
    _try_requests(run, "manager", "domain")


def case_domain_admin(run):
    _try_requests(run, "admin", "domain")


def case_system_reader(run):
    _try_requests(run, "reader", "system")


def case_project_manager(run):
    domain = make(run, "domain", "d")
    client = add_user(run, "caller", "manager", {"project": {"id": run.project}}, domain)
    for path in (f"/domains/{domain}", "/domains/default", f"/projects/{run.project}", f"/projects/{UNKNOWN}"):
        client.get(path)
    _try_global_requests(run, client, domain)


def case_unscoped(run):
    user = run.member.user_id
    client = renew(run, user, "unscoped")
    for path in (
        f"/users/{user}",
        f"/users/{user}/projects",
        "/domains/default",
        "/limits/model",
        f"/regions/{UNKNOWN}",
    ):
        client.get(path)
    client.post(f"/users/{user}/application_credentials", {"application_credential": {"name": "a"}})
    _try_global_requests(run, client, "default")


def case_protocol(run):
    admin, path = run.admin, f"/projects/{run.project}"
    admin.head(path)
    admin.get(f"{path}/")
    admin.put(path, {"project": {}})
    admin.patch(path, {"project": {"description": "x"}}, {"Content-Type": "text/plain"})
    for body in (b"{", [], None, {}):
        admin.patch(f"/users/{admin.user_id}", body)
    admin.with_token("wrong", "wrong").get(path)
    run.anonymous.get("")
