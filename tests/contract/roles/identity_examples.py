"""Requests to the identity service, for the table of roles."""

from __future__ import annotations

from tests.contract.roles.examples import Examples, ResourceRecipe
from tests.http.compute.cloud import PASSWORD

_LOGIN = {
    "auth": {
        "identity": {
            "methods": ["password"],
            "password": {"user": {"name": "demo", "domain": {"id": "default"}, "password": PASSWORD}},
        }
    }
}
_GRANT = "/users/<somebody>/roles/<role>"
_CREDENTIAL = {"application_credential": {"name": "<new>"}}
_REGISTERED = {"registered_limits": [{"service_id": "<service>", "resource_name": "<new>", "default_limit": 1}]}
_LIMIT = {
    "limits": [
        {"service_id": "<service>", "resource_name": "<resource>", "resource_limit": 1, "project_id": "<project>"}
    ]
}

THINGS = {
    "token": ResourceRecipe("/v3/auth/tokens", _LOGIN, "@x-subject-token", once=True),
    "domain": ResourceRecipe("/v3/domains", {"domain": {"name": "<new>", "enabled": False}}, "domain.id", by="admin"),
    "empty project": ResourceRecipe("/v3/projects", {"project": {"name": "<new>"}}, "project.id", by="admin"),
    "somebody": ResourceRecipe("/v3/users", {"user": {"name": "<new>"}}, "user.id", by="admin"),
    "role": ResourceRecipe("/v3/roles", {"role": {"name": "<new>"}}, "role.id", by="admin"),
    "member role": ResourceRecipe("/v3/roles?name=member", None, "roles.0.id", by="admin", method="GET"),
    "service": ResourceRecipe("/v3/services", None, "services.0.id", by="admin", method="GET"),
    "endpoint": ResourceRecipe("/v3/endpoints", None, "endpoints.0.id", by="admin", method="GET"),
    "credential": ResourceRecipe("/v3/users/<user>/application_credentials", _CREDENTIAL, "application_credential.id"),
    "registered": ResourceRecipe("/v3/registered_limits", _REGISTERED, "registered_limits.0.id", by="admin"),
    "resource": ResourceRecipe(
        "/v3/registered_limits", _REGISTERED, "registered_limits.0.resource_name", by="admin", once=True
    ),
    "limit": ResourceRecipe("/v3/limits", _LIMIT, "limits.0.id", by="admin"),
} | {
    f"{place} grant": ResourceRecipe(
        f"/v3/{path}/users/<somebody>/roles/<role>", None, "=<role>", by="admin", method="PUT"
    )
    for place, path in (("project", "projects/<project>"), ("domain", "domains/default"), ("system", "system"))
}
PATHS = {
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
    "/v3/projects/{target_id}/users/{user_id}": "/v3/projects/<project>/users/<somebody>",
    "/v3/domains/{target_id}/users/{user_id}": "/v3/domains/default/users/<somebody>",
    "/v3/system/users/{user_id}": "/v3/system/users/<somebody>",
    "/v3/projects/{target_id}/users/{user_id}/roles/{role_id}": (
        "/v3/projects/<project>/users/<somebody>/roles/<project grant>"
    ),
    "/v3/domains/{target_id}/users/{user_id}/roles/{role_id}": (
        "/v3/domains/default/users/<somebody>/roles/<domain grant>"
    ),
    "/v3/system/users/{user_id}/roles/{role_id}": "/v3/system/users/<somebody>/roles/<system grant>",
    "/v3/services/{id}": "/v3/services/<service>",
    "/v3/endpoints/{id}": "/v3/endpoints/<endpoint>",
    "/v3/regions/{id}": "/v3/regions/RegionOne",
    "/v3/registered_limits/{id}": "/v3/registered_limits/<registered>",
    "/v3/limits/{id}": "/v3/limits/<limit>",
}
BODIES = {
    "POST /v3/auth/tokens": _LOGIN,
    "POST /v3/domains": {"domain": {"name": "<new>"}},
    "PATCH /v3/domains/{id}": {"domain": {"description": "new"}},
    "POST /v3/projects": {"project": {"name": "<new>"}},
    "PATCH /v3/projects/{id}": {"project": {"description": "new"}},
    "POST /v3/users": {"user": {"name": "<new>"}},
    "PATCH /v3/users/{id}": {"user": {"description": "new"}},
    "POST /v3/users/{user_id}/password": {"user": {"password": PASSWORD, "original_password": PASSWORD}},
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
