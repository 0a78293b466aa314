"""Requests to the identity service, for the table of roles."""

from __future__ import annotations

from tests.contract.roles.examples import Examples, ResourceRecipe
from tests.support.compute_client import PASSWORD

_LOGIN = {
    "auth": {
        "identity": {
            "methods": ["password"],
            "password": {"user": {"name": "demo", "domain": {"id": "default"}, "password": PASSWORD}},
        }
    }
}
_ACTORS = {"users/{user_id}": "users/<somebody>", "groups/{group_id}": "groups/<group>"}
_TARGETS = {"projects/{target_id}": "projects/<project>", "domains/{target_id}": "domains/default", "system": "system"}
_GRANTS = [
    (f"/v3/{start}{target}/{actor}/roles", f"/v3/{start}{_TARGETS[target]}/{_ACTORS[actor]}/roles", end)
    for actor in _ACTORS
    for target in _TARGETS
    for start, end in (("", ""), ("OS-INHERIT/", "/inherited_to_projects"))
]
"""For each kind of grant: the declared path of its roles, an example of it, and the end of the path."""
_ENDPOINT = {"endpoint": {"service_id": "<spare service>", "interface": "public", "url": "http://127.0.0.1:1"}}
_RULED = {"application_credential": {"name": "<new>", "access_rules": [{"service": "a", "method": "GET", "path": "/"}]}}
_CREDENTIAL = {"application_credential": {"name": "<new>"}}
_REGISTERED = {"registered_limits": [{"service_id": "<service>", "resource_name": "<new>", "default_limit": 1}]}
_LIMIT = {
    "limits": [
        {"service_id": "<service>", "resource_name": "<resource>", "resource_limit": 1, "project_id": "<project>"}
    ]
}
_USERS = {"trustor_user_id": "<user>", "trustee_user_id": "<somebody>"}
_TRUST = {"trust": _USERS | {"impersonation": False, "project_id": "<project>", "roles": [{"name": "member"}]}}

THINGS = {
    "trust": ResourceRecipe("/v3/OS-TRUST/trusts", _TRUST, "trust.id"),
    "token": ResourceRecipe("/v3/auth/tokens", _LOGIN, "@x-subject-token", once=True),
    "domain": ResourceRecipe("/v3/domains", {"domain": {"name": "<new>", "enabled": False}}, "domain.id", by="admin"),
    "empty project": ResourceRecipe("/v3/projects", {"project": {"name": "<new>"}}, "project.id", by="admin"),
    "somebody": ResourceRecipe("/v3/users", {"user": {"name": "<new>"}}, "user.id", by="admin"),
    "role": ResourceRecipe("/v3/roles", {"role": {"name": "<new>"}}, "role.id", by="admin"),
    "member role": ResourceRecipe("/v3/roles?name=member", None, "roles.0.id", by="admin", method="GET"),
    "service": ResourceRecipe("/v3/services", None, "services.0.id", by="admin", method="GET"),
    "spare service": ResourceRecipe("/v3/services", {"service": {"type": "<new>"}}, "service.id", by="admin"),
    "endpoint": ResourceRecipe("/v3/endpoints", _ENDPOINT, "endpoint.id", by="admin"),
    "region": ResourceRecipe("/v3/regions", {"region": {}}, "region.id", by="admin"),
    "group": ResourceRecipe("/v3/groups", {"group": {"name": "<new>"}}, "group.id", by="admin"),
    "member": ResourceRecipe("/v3/groups/<group>/users/<somebody>", None, "=<somebody>", by="admin", method="PUT"),
    "ruled": ResourceRecipe("/v3/users/<user>/application_credentials", _RULED, "application_credential.id", once=True),
    "unused": ResourceRecipe("/v3/users/<user>/application_credentials/<ruled>", None, "=", method="DELETE", once=True),
    "rule": ResourceRecipe("/v3/users/<user>/access_rules<unused>", None, "access_rules.0.id", method="GET"),
    "credential": ResourceRecipe("/v3/users/<user>/application_credentials", _CREDENTIAL, "application_credential.id"),
    "registered": ResourceRecipe("/v3/registered_limits", _REGISTERED, "registered_limits.0.id", by="admin"),
    "resource": ResourceRecipe(
        "/v3/registered_limits", _REGISTERED, "registered_limits.0.resource_name", by="admin", once=True
    ),
    "limit": ResourceRecipe("/v3/limits", _LIMIT, "limits.0.id", by="admin"),
} | {
    f"grant {number}": ResourceRecipe(f"{example}/<role>{end}", None, "=<role>", by="admin", method="PUT")
    for number, (_, example, end) in enumerate(_GRANTS)
}
PATHS = {
    "/v3/OS-TRUST/trusts/{id}": "/v3/OS-TRUST/trusts/<trust>",
    "/v3/OS-TRUST/trusts/{id}/roles/{role_id}": "/v3/OS-TRUST/trusts/<trust>/roles/<member role>",
    "/v3/domains/{id}": "/v3/domains/<domain>",
    "GET /v3/domains/{id} (own)": "/v3/domains/default",
    "/v3/projects/{id}": "/v3/projects/<empty project>",
    "GET /v3/projects/{id}": "/v3/projects/<project>",
    "/v3/users/{user_id}": "/v3/users/<user>",
    "/v3/users/{id}": "/v3/users/<somebody>",
    "GET /v3/users/{id}": "/v3/users/<user>",
    "/v3/users/{user_id}/application_credentials/{id}": "/v3/users/<user>/application_credentials/<credential>",
    "/v3/roles/{id}": "/v3/roles/<role>",
    "GET /v3/roles/{id} (member)": "/v3/roles/<member role>",
    **{path: example for path, example, _ in _GRANTS},
    **{f"{path}/{{role_id}}": f"{example}/<grant {number}>" for number, (path, example, _) in enumerate(_GRANTS)},
    "/v3/groups/{id}": "/v3/groups/<group>",
    "/v3/groups/{group_id}": "/v3/groups/<group>",
    "/v3/groups/{group_id}/users/{user_id}": "/v3/groups/<group>/users/<member>",
    "/v3/users/{user_id}/access_rules/{id}": "/v3/users/<user>/access_rules/<rule>",
    "/v3/services/{id}": "/v3/services/<spare service>",
    "/v3/endpoints/{id}": "/v3/endpoints/<endpoint>",
    "PUT /v3/regions/{id}": "/v3/regions/<new>",
    "/v3/regions/{id}": "/v3/regions/<region>",
    "/v3/registered_limits/{id}": "/v3/registered_limits/<registered>",
    "/v3/limits/{id}": "/v3/limits/<limit>",
}
BODIES = {
    "POST /v3/OS-TRUST/trusts": _TRUST,
    "POST /v3/auth/tokens": _LOGIN,
    "POST /v3/domains": {"domain": {"name": "<new>"}},
    "PATCH /v3/domains/{id}": {"domain": {"description": "new"}},
    "POST /v3/projects": {"project": {"name": "<new>"}},
    "PATCH /v3/projects/{id}": {"project": {"description": "new"}},
    "POST /v3/users": {"user": {"name": "<new>"}},
    "PATCH /v3/users/{id}": {"user": {"description": "new"}},
    "POST /v3/users/{user_id}/password": {"user": {"password": PASSWORD, "original_password": PASSWORD}},
    "POST /v3/groups": {"group": {"name": "<new>"}},
    "POST /v3/services": {"service": {"type": "<new>"}},
    "POST /v3/endpoints": _ENDPOINT,
    "POST /v3/regions": {"region": {}},
    "PUT /v3/regions/{id}": {"region": {}},
    **{
        f"PATCH /v3/{noun}s/{{id}}": {noun: {"description": "new"}}
        for noun in ("group", "service", "endpoint", "region")
    },
    "POST /v3/roles": {"role": {"name": "<new>"}},
    "PATCH /v3/roles/{id}": {"role": {"description": "new"}},
    "POST /v3/users/{user_id}/application_credentials": _CREDENTIAL,
    "POST /v3/registered_limits": _REGISTERED,
    "PATCH /v3/registered_limits/{id}": {"registered_limit": {"default_limit": 2}},
    "POST /v3/limits": _LIMIT,
    "PATCH /v3/limits/{id}": {"limit": {"resource_limit": 2}},
}
HEADERS = {f"{method} /v3/auth/tokens": {"X_Subject_Token": "<token>"} for method in ("GET", "HEAD", "DELETE")}

EXAMPLES = Examples(
    "/identity", THINGS, PATHS, BODIES, headers=HEADERS, ends_tokens=frozenset(("POST /v3/users/{user_id}/password",))
)
