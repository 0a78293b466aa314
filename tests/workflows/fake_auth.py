"""Authenticates the requests to the embedded services of a test cloud, without an identity service."""

from __future__ import annotations

from typing import Any

from kilonova.core.context import Context

SERVICE = "5" * 32


def wrap_with_fake_auth(app: Any, script: str, users: dict[str, Context] | None = None) -> Any:
    """Wrap a WSGI application with fake authentication middleware.

    users: request contexts by valid token. Without it, every request comes from the service user.
    """

    def call(environ: dict[str, Any], start_response: Any) -> Any:
        environ["SCRIPT_NAME"] = script
        token = environ.get("HTTP_X_AUTH_TOKEN")
        who = {"roles": ["admin", "service"], "is_admin": True, "project_id": SERVICE, "user_id": SERVICE}
        if users is not None and token != "token":
            if token not in users:
                start_response("401 Unauthorized", [("Content-Type", "application/json")])
                return [b"{}"]
            who = {name: getattr(users[token], name) for name in who}
        service_roles = ["service"] if environ.get("HTTP_X_SERVICE_TOKEN") else []
        environ["kilonova.context"] = Context(overwrite=False, service_roles=service_roles, **who)
        return app(environ, start_response)

    return call
