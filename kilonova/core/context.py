"""The request context: user, project and ids of a request. oslo.context keeps it per thread, for the log lines."""

from __future__ import annotations

from typing import Any

from oslo_context import context as oslo

from kilonova.core import ids, tracing


class Context(oslo.RequestContext):  # type: ignore[misc]
    """A request's user, project, roles and ids.

    `http.policy` sets `is_admin` by the policy rule `context_is_admin`; clients cannot set it. Messages on the bus
    carry the dictionary of `to_message`.

    traceparent: the span that sent the message or started the workflow, if the request is traced.
    """

    traceparent: str | None = None

    def __init__(self, *, request_id: str | None = None, **values: Any) -> None:
        """Create a context. A request id is generated unless `request_id` is given."""
        super().__init__(request_id=request_id or ids.new_request_id(), **values)

    def to_message(self) -> dict[str, Any]:
        """Return the context as a dictionary for other services, without the token."""
        message = {
            "user_id": self.user_id,
            "project_id": self.project_id,
            "user_domain_id": self.user_domain_id,
            "project_domain_id": self.project_domain_id,
            "system_scope": self.system_scope,
            "roles": list(self.roles or ()),
            "service_roles": list(self.service_roles or ()),
            "is_admin": bool(self.is_admin),
            "request_id": self.request_id,
            "global_request_id": self.global_request_id,
        }
        if (traceparent := tracing.get_traceparent(self.traceparent)) is not None:
            message["traceparent"] = traceparent
        return message

    def with_token(self, token: str | None) -> Context:
        """Return a copy of the context with a user's token."""
        copy = from_message(self.to_message(), overwrite=False)
        copy.auth_token = token
        return copy


def from_message(message: dict[str, Any], *, overwrite: bool = True) -> Context:
    """Build a request context from the result of `to_message`. overwrite: make it the thread's current context."""
    values = {
        key: message.get(key)
        for key in (
            "user_id",
            "project_id",
            "user_domain_id",
            "project_domain_id",
            "system_scope",
            "roles",
            "service_roles",
            "is_admin",
            "request_id",
            "global_request_id",
        )
    }
    ctx = Context(overwrite=overwrite, **values)
    ctx.traceparent = message.get("traceparent")
    return ctx


def service_context(*, overwrite: bool = True) -> Context:
    """Return an administrator's context for work without a request: periodic tasks and recovery."""
    return Context(is_admin=True, roles=["admin"], overwrite=overwrite)


def current() -> Context | None:
    """Return the thread's context, or None."""
    ctx = oslo.get_current()
    return ctx if isinstance(ctx, Context) else None


class preserved:
    """A context manager that restores the thread's request context at the end of the block."""

    def __enter__(self) -> None:
        self._before = oslo.get_current()

    def __exit__(self, *_: object) -> None:
        if self._before is not None:
            self._before.update_store()
        elif oslo.get_current() is not None:
            del oslo._request_store.context
