"""Trusts, their tokens, and redelegation."""

from tests.differential.services.client import USER_PASSWORD
from tests.differential.services.keystone.accounts import (
    EXPIRIES,
    SYSTEM,
    UNKNOWN,
    add_user,
    by_password,
    by_token,
    find_role,
    grant,
    log_in,
    make,
    renew,
    validate,
    vary,
)

_PATH = "/OS-TRUST/trusts"


def _create(run, sender, trustor=None, **fields):
    """Ask for a trust from the member to the other user. Return its id, if it is created."""
    users = {"trustor_user_id": (trustor or run.member).user_id, "trustee_user_id": run.other.user_id}
    trust = users | {"project_id": run.project, "impersonation": True, "roles": [{"name": "member"}]} | fields
    response = sender.post(_PATH, {"trust": trust})
    return response.body["trust"]["id"] if response.status == 201 else None


def _use(run, trust, user=None):
    return log_in(run, by_password((user or run.other).user_id), {"OS-TRUST:trust": {"id": trust}}, "trustee")


def case_create(run):
    reader = find_role(run, "reader")
    roles = [[], None, [{"id": reader}], [{"name": "admin"}], [{"name": "none"}], [{"id": UNKNOWN}], [{}]]
    for fields in vary(
        trustor_user_id=[run.other.user_id, UNKNOWN, None],
        trustee_user_id=[run.member.user_id, UNKNOWN, None],
        project_id=[run.other_project, UNKNOWN, None],
        impersonation=[False, None, "true"],
        roles=[*roles, [{"id": reader, "name": "reader"}], [{"name": "reader"}, {"name": "member"}]],
        expires_at=[*EXPIRIES, EXPIRIES[0]],
        remaining_uses=[1, 0, -1, "1", None],
        redelegation_count=[2, 9, -1, None],
        redelegated_trust_id=[None, UNKNOWN],
        colour=["red"],
    ):
        _create(run, run.member, **fields)
    for fields in ({}, *vary(redelegation_count=[0, 1, 3, 4], remaining_uses=[1])):
        _create(run, run.member, allow_redelegation=True, **fields)
    _use(run, _create(run, run.member, project_id=None, roles=[]))
    _create(run, run.admin)
    _create(run, renew(run, run.member.user_id, "unscoped"))
    run.member.post(_PATH, {"trust": {}})


def case_read_and_delete(run):
    trust = _create(run, run.member, expires_at="2040-01-01T00:00:00Z")
    path, member = f"{_PATH}/{trust}", find_role(run, "member")
    for client in (run.member, run.other, run.reader, run.admin):
        for query in (f"trustor_user_id={run.member.user_id}", f"trustee_user_id={run.other.user_id}", "name=x"):
            client.get(f"{_PATH}?{query}")
        for below in ("", "/roles", f"/roles/{member}", f"/roles/{find_role(run, 'reader')}"):
            client.get(path + below)
        client.head(f"{path}/roles/{member}")
        client.get(f"{_PATH}/{UNKNOWN}")
    run.member.get(_PATH)
    run.member.get(f"{_PATH}?trustor_user_id={run.member.user_id}&trustee_user_id={UNKNOWN}")
    run.member.patch(path, {"trust": {"impersonation": False}})
    for client in (run.other, run.reader, run.member, run.member):
        client.delete(path)
    run.admin.delete(f"{_PATH}/{_create(run, run.member)}")


def case_tokens(run):
    member, other = run.member, run.other
    run.name(other.token, "token")
    for impersonation in (True, False):
        trust = _create(run, member, impersonation=impersonation)
        client, user = _use(run, trust), (member if impersonation else other).user_id
        validate(run, client)
        log_in(run, by_token(other), {"OS-TRUST:trust": {"id": trust}})
        _use(run, trust, member)
        log_in(run, by_token(client))
        for path in (f"/projects/{run.project}", f"{_PATH}/{trust}", "/auth/projects", f"/users/{member.user_id}"):
            client.get(path)
        client.get(f"/users/{user}/application_credentials")
        client.get(f"/users/{user}/access_rules")
        client.post(f"/users/{user}/application_credentials", {"application_credential": {"name": "a"}})
        _create(run, client)
        member.delete(f"{_PATH}/{trust}")
        validate(run, client)
        _use(run, trust)
    for reference in ({}, {"id": ""}, {"id": 1}, "text"):
        log_in(run, by_password(other.user_id), {"OS-TRUST:trust": reference})
    trust = _create(run, member, remaining_uses=2)
    for _ in range(3):
        _use(run, trust)
        member.get(f"{_PATH}/{trust}")
    member.get(f"{_PATH}?trustor_user_id={member.user_id}")


def case_redelegation(run):
    member, third = run.member, {"trustee_user_id": run.reader.user_id}
    first = _create(run, member, allow_redelegation=True, expires_at="2041-01-01T00:00:00Z")
    client = _use(run, first)
    for day, fields in enumerate(
        vary(
            roles=[[{"name": "reader"}], [{"name": "admin"}]],
            impersonation=[False],
            remaining_uses=[1],
            expires_at=["2042-01-01T00:00:00Z", None],
        )
        + [{"allow_redelegation": True, "redelegation_count": count} for count in (0, 1, 2, 3)],
        start=10,
    ):
        _create(run, client, **third | {"expires_at": f"2040-01-{day}T00:00:00Z"} | fields)
    chain = [first]
    for year in (2040, 2040, 2040, 2040):
        chain.append(_create(run, client, allow_redelegation=True, expires_at=f"{year}-0{9 - len(chain)}-01T00:00:00Z"))
        client = _use(run, chain[-1]) if chain[-1] else client
    member.delete(f"{_PATH}/{chain[1]}")
    validate(run, client)
    for trust in chain[:4]:
        member.get(f"{_PATH}/{trust}")
    plain = _use(run, _create(run, member, allow_redelegation=True, impersonation=False))
    for trustor, impersonation in ((member, False), (run.other, False), (run.other, True)):
        _create(run, plain, trustor, impersonation=impersonation, **third)


def case_side_effects(run):
    role = find_role(run, "member")
    for number, (method, path, body) in enumerate(
        (
            ("DELETE", f"/projects/{{project}}/users/{{trustor}}/roles/{role}", None),
            ("PATCH", "/users/{trustor}", {"user": {"enabled": False}}),
            ("PATCH", "/users/{trustee}", {"user": {"enabled": False}}),
            ("PATCH", "/users/{trustor}", {"user": {"password": USER_PASSWORD}}),
            ("PATCH", "/projects/{project}", {"project": {"enabled": False}}),
            *(("DELETE", path, None) for path in ("/users/{trustor}", "/users/{trustee}", "/projects/{project}")),
        )
    ):
        project = make(run, "project", f"p{number}")
        trustor = add_user(run, f"trustor{number}", "member", {"project": {"id": project}})
        trustee = renew(run, make(run, "user", f"trustee{number}", password=USER_PASSWORD), "unscoped")
        trust = _create(run, trustor, trustor, project_id=project, trustee_user_id=trustee.user_id)
        client = _use(run, trust, trustee)
        run.admin.request(method, path.format(project=project, trustor=trustor.user_id, trustee=trustee.user_id), body)
        validate(run, client)
        _use(run, trust, trustee)
        run.admin.get(f"{_PATH}/{trust}")


def case_limits_of_delegation(run):
    member = run.member
    grant(run, f"projects/{run.other_project}", member.user_id, "member")
    parent = _create(run, member, allow_redelegation=True)
    client = _use(run, parent)
    _create(run, client, project_id=run.other_project)
    _create(run, member, redelegated_trust_id=parent)
    domain = make(run, "domain", "d")
    for fields in ({}, {"domain_id": domain}):
        make(run, "role", "twice", **fields)
    _create(run, member, roles=[{"name": run.unique("twice")}])
    grant(run, "system", member.user_id, "reader")
    _create(run, renew(run, member.user_id, SYSTEM))
    _create(run, client, expires_at="2040-01-01T00:00:00Z")
