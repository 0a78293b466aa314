"""Application credentials and their access rules."""

from tests.differential.services.keystone.accounts import (
    EXPIRIES,
    TOKENS,
    UNKNOWN,
    add_user,
    by_credential,
    by_token,
    find_role,
    log_in,
    make,
    validate,
    vary,
)

_RULE = {"service": "identity", "method": "GET", "path": "/v3/users/*"}


def _create(client, name, sender=None, **fields):
    path = f"/users/{client.user_id}/application_credentials"
    response = (sender or client).post(path, {"application_credential": {"name": name} | fields})
    credential = response.status == 201 and response.body["application_credential"]
    if credential:
        client.run.name(credential["secret"], "secret")
        for rule in credential.get("access_rules", ()):
            client.run.name(rule["id"], f"rule {rule['method']}")
    return credential


def case_create(run):
    member, reader = find_role(run, "member"), find_role(run, "reader")
    roles = [[], None, [{"id": member}], [{"name": "reader"}], [{"name": "admin"}], [{"name": "none"}], [{}]]
    variants = vary(
        name=["", " ", "n" * 256, "n0"],
        description=[None, "text", 1],
        secret=["chosen secret", "", None],
        expires_at=EXPIRIES,
        roles=[*roles, [{"id": UNKNOWN}], [{"id": reader, "name": "reader"}], [{"id": reader}, {"id": reader}]],
        unrestricted=[True, None, "true"],
        project_id=[run.project, run.other_project, None],
        system=[None, "all"],
        id=[UNKNOWN],
        colour=["red"],
    )
    for number, fields in enumerate([{}, *variants]):
        _create(run.member, **{"name": f"n{number}"} | fields)
    for query in ("name=n0", "name__endswith=n1", "name=none"):
        run.member.get(f"/users/{run.member.user_id}/application_credentials?{query}")
    _create(run.member, "by-admin", run.admin)


def case_login(run):
    member = run.member
    credential = _create(member, "a", roles=[{"name": "reader"}])
    named = {"name": "a", "secret": credential["secret"]}
    for fields in (
        *({"id": key, "secret": secret} for key, secret in ((credential["id"], "wrong"), (UNKNOWN, "wrong"))),
        *({"id": credential["id"]}, {}, named, named | {"user": {"id": member.user_id}}),
        *(named | {"user": {"name": name, "domain": {"id": "default"}}} for name in (run.unique("member"), "nobody")),
        named | {"name": "none", "user": {"id": member.user_id}},
    ):
        log_in(run, {"methods": ["application_credential"], "application_credential": fields})
    log_in(run, by_credential(credential), {"project": {"id": run.project}})
    path = f"/users/{member.user_id}/application_credentials/{credential['id']}"
    for made in (credential, _create(member, "b", unrestricted=True)):
        client = log_in(run, by_credential(made))
        log_in(run, by_token(client))
        _create(member, "child", client)
        client.get(f"/OS-TRUST/trusts?trustor_user_id={member.user_id}")
        client.get(path)
        client.delete(path)
    log_in(run, by_credential(credential))
    path = f"application_credentials/{made['id']}"
    for sender in (run.other, run.admin):
        sender.get(f"/users/{member.user_id}/{path}")
        sender.get(f"/users/{sender.user_id}/{path}")
    member.delete(f"/users/{member.user_id}/{path}")
    validate(run, client)


def case_side_effects(run):
    for number, (method, path, body) in enumerate(
        (
            ("DELETE", "/projects/{project}/users/{user}/roles/{role}", None),
            ("DELETE", "/roles/{role}", None),
            ("PATCH", "/users/{user}", {"user": {"enabled": False}}),
            ("PATCH", "/users/{user}", {"user": {"password": "other"}}),
            ("DELETE", "/projects/{project}", None),
        )
    ):
        project, role = make(run, "project", f"p{number}"), make(run, "role", f"r{number}")
        client = add_user(run, f"u{number}", "reader", {"project": {"id": project}})
        run.admin.put(f"/projects/{project}/users/{client.user_id}/roles/{role}")
        credential = _create(client, "a", roles=[{"name": "reader"}])
        run.admin.request(method, path.format(project=project, user=client.user_id, role=role), body)
        run.admin.get(f"/users/{client.user_id}/application_credentials")
        log_in(run, by_credential(credential))


def case_access_rules(run):
    member, rules = run.member, f"/users/{run.member.user_id}/access_rules"
    credential = _create(member, "a", access_rules=[_RULE])
    rule = credential["access_rules"][0]["id"]
    changes = vary(
        method=["get", "PUT"], path=["", "v3", "/" + "p" * 225], service=["", "a_b"], id=[rule], colour=["red"]
    )
    for number, value in enumerate(
        ([], None, [{"id": rule}], [{"id": UNKNOWN}], [{}], *([_RULE | c] for c in changes))
    ):
        _create(member, f"n{number}", access_rules=value)
    for query in ("", "?method=PUT", "?service=none", f"/{rule}", f"/{UNKNOWN}"):
        member.get(rules + query)
    _create(run.other, "foreign", access_rules=[{"id": rule}])
    client = log_in(run, by_credential(credential))
    validate(run, client)
    for version in ("1", "0.5"):
        run.admin.get(TOKENS, headers={"X-Subject-Token": client.token, "OpenStack-Identity-Access-Rules": version})
    client.get(f"/users/{member.user_id}")
    client.get("/auth/projects")
    member.delete(f"{rules}/{rule}")
    own = _create(member, "own", access_rules=[_RULE | {"method": "POST"}])
    member.delete(f"/users/{member.user_id}/application_credentials/{own['id']}")
    for sender in (run.other, run.admin, member, member):
        sender.delete(f"{rules}/{own['access_rules'][0]['id']}")
