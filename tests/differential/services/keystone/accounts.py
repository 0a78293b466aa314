"""Builders of the accounts, logins and tokens that Keystone's cases share."""

from dataclasses import replace

from tests.differential.services.client import USER_PASSWORD
from tests.support.waiting import wait_until

UNKNOWN = "0" * 32
TOKENS = "/auth/tokens?nocatalog"
SYSTEM = {"system": {"all": True}}
EXPIRIES = [
    *("2040-01-02T03:04:05", "2040-01-02T03:04:06Z", "2040-01-02T03:04:07.123456Z", "2040-01-02 03:04", "2040-01-02"),
    *("2040-01-02T03:04:05+02:00", "2000-01-01T00:00:00", "2040-W01-1T00:00", "soon", "", None, 1),
]


def make(run, kind, name, **fields):
    """Create a resource with a unique name, without comparing the exchange. Return its id."""
    key = run.admin.unrecorded.create(f"/{kind}s", {kind: {"name": run.unique(name)} | fields})["id"]
    run.names[key] = name
    return key


def find_role(run, name):
    (role,) = run.admin.unrecorded.ok("GET", f"/roles?name={name}")["roles"]
    run.names[role["id"]] = f"role {name}"
    return role["id"]


def grant(run, target, user, role):
    """Give a user a default role on a target such as `projects/ID`."""
    run.admin.unrecorded.ok("PUT", f"/{target}/users/{user}/roles/{find_role(run, role)}")


def by_password(user, password=USER_PASSWORD):
    return {"methods": ["password"], "password": {"user": {"id": user, "password": password}}}


def by_token(client):
    return {"methods": ["token"], "token": {"id": client.token}}


def by_credential(credential):
    fields = {"id": credential["id"], "secret": credential["secret"]}
    return {"methods": ["application_credential"], "application_credential": fields}


def log_in(run, identity, scope=None, name="token"):
    """Compare a login, and return a client with its token, or with none."""
    response = run.anonymous.post(
        TOKENS, {"auth": {"identity": identity} | ({} if scope is None else {"scope": scope})}
    )
    token = response.headers.get("x-subject-token")
    return run.anonymous.with_token(name, token and run.name(token, "token"))


def renew(run, user, scope, name="token"):
    """Return a client with a valid token. Keystone also revokes the tokens that are issued in the same second."""

    def attempt():
        response = run.anonymous.unrecorded.post(TOKENS, {"auth": {"identity": by_password(user), "scope": scope}})
        client = replace(run.anonymous, name=name, token=response.headers["x-subject-token"], user_id=user)
        return client.unrecorded.get("/auth/system").status == 200 and client

    client = wait_until(attempt, 10, interval=0.5)
    run.name(client.token, "token")
    return client


def add_user(run, name, role, scope, domain="default"):
    """Return the client of a new user who has a role on the scope of its token."""
    user = make(run, "user", name, password=USER_PASSWORD, domain_id=domain)
    ((kind, target),) = scope.items()
    grant(run, "system" if kind == "system" else f"{kind}s/{target['id']}", user, role)
    return renew(run, user, scope, name)


def validate(run, client):
    """Compare the validation of a client's token."""
    return run.admin.get(TOKENS, headers={"X-Subject-Token": client.token or "none"})


def try_creates(run, kind, variants, **common):
    """Send one create request for each variant of the fields, each with a name of its own."""
    for number, fields in enumerate(variants):
        run.admin.post(f"/{kind}s", {kind: {"name": run.unique(f"n{number}")} | common | fields})


def try_updates(client, kind, key, variants):
    for fields in variants:
        client.patch(f"/{kind}s/{key}", {kind: fields})
    client.get(f"/{kind}s/{key}")


def vary(**values):
    """Return one object for each value of each field."""
    return [{name: value} for name, choices in values.items() for value in choices]
