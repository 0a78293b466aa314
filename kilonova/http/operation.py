"""`Op`, the declaration of an API operation, and the `Request` and `Response` types of its handler.

Routing, validation, policy checks, microversions, the OpenAPI document and the API reference are all derived from these
declarations. An `Op` holds only literals, functions and `Since` values; logic belongs in a named function.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from typing import Any, Final, Generic, Protocol, TypeVar

from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.escaping import to_url_path
from kilonova.http.error_format import ErrorFormat
from kilonova.http.fields import Query, Type
from kilonova.http.links import get_link_base
from kilonova.http.validate import BodyReader, QueryReader
from kilonova.http.versions import ALWAYS, NegotiationResult, Since, Version, VersionRange, at, between, span

Api = TypeVar("Api")
"""The type of a service's context: its databases, clients and settings."""
Target = TypeVar("Target")
"""The type of the object that an operation acts on; None for operations on a collection."""
Target_co = TypeVar("Target_co", covariant=True)

Headers = tuple[tuple[str, str], ...]

IMPLICIT_STATUSES = frozenset((400, 401, 403, 404, 406, 413, 415, 501))
"""Statuses that every operation may return without declaring them."""

NO_DOCUMENT: Final[Any] = object()
"""Sentinel for a request without a body; None cannot be used because JSON null is a valid body."""

OPERATION, LOG_FIELDS = "kilonova.operation", "kilonova.said"
"""WSGI environ keys: the operation's method and path, and extra fields for the access log line."""
SERVICE, BODY = "kilonova.service", "kilonova.body"
"""WSGI environ keys: the name of the service, and the bytes of the JSON body once they are read."""
INTERCEPT = "kilonova.intercept"
"""WSGI environ key: a hook that gets the request once its operation is known, and may return the response."""


@dataclass(frozen=True, slots=True)
class Response:
    """A handler's result when it needs more than a JSON document, such as a status or headers.

    body: a document, bytes, an iterator of bytes, or None.
    status: overrides the operation's `ok`.
    content_type: an empty string omits the header when there is no body.
    """

    body: Any = None
    status: int | None = None
    headers: Headers = ()
    content_type: str | None = None


@dataclass(frozen=True, eq=False)  # without slots, so that `Op[X, Y](…)` can be called: typing sets an attribute then
class Op(Generic[Api, Target]):
    """The declaration of one API operation: its route, handler, policy, schemas and microversions.

    Authorization.
    target: a function that looks up the object that the operation acts on, or raises a domain error.
    policy: the rule that is checked against that object's project, or else the caller's own.
    policy_first: check the policy before the lookup.
    also: further rules that the handler or view checks.
    auth: False if no token is needed.

    Responses.
    response: the type of the success body, for the OpenAPI document; None if there is no body.
    ok: the success status.
    or_ok: other success statuses that the handler may choose.
    errors: the possible error statuses besides IMPLICIT_STATUSES.
    faults: statuses for error classes, where they differ from the class's own.

    Microversions.
    since, until, when: the versions that have the operation (see `versions.span`).
    flags: named behaviours, each with its versions (see `Request.flag`).

    Requests.
    action: the operation's name in the body, for operations that share a path.
    stream: the handler reads the body itself, as it arrives.
    task_on: a function that returns the object's id if it has a task in progress, for which a GET may wait
        (`http.long_polling`).
    """

    method: str
    path: str
    handler: Callable[[Request[Api, Target]], Any]
    policy: str | None = None
    also: tuple[str, ...] = ()
    target: Callable[[Request[Api, None]], Target] | None = None
    policy_first: bool = False
    body: Type | Since[Type | None] | None = None
    query: Query | None = None
    response: Type | Since[Type | None] | None = None
    ok: int | Since[int] = 200
    or_ok: tuple[int, ...] = ()
    errors: tuple[int, ...] | Since[tuple[int, ...]] = ()
    since: str | None = None
    until: str | None = None
    when: str | None = None
    action: str | None = None
    faults: Mapping[type[KilonovaError], int] = field(default_factory=dict)
    flags: Mapping[str, str] = field(default_factory=dict)
    auth: bool = True
    stream: bool = False
    task_on: Callable[[Request[Api, Target]], str | None] | None = None
    summary: str = ""

    @property
    def range(self) -> VersionRange:
        """The versions that have the operation."""
        if self.when:
            return span(self.when)
        return ALWAYS if self.since is None and self.until is None else between(self.since, self.until)


@dataclass(frozen=True, slots=True)
class CompiledOp:
    """An API operation resolved for one microversion, shared by all requests in that version.

    ok: the HTTP status on success.
    statuses: all HTTP statuses that the operation may return.
    body, query: the validators, or None if the operation declares none.
    flags: for each named version-dependent behaviour, whether this microversion has it.
    """

    ok: int = 200
    statuses: frozenset[int] = IMPLICIT_STATUSES
    body: BodyReader | None = None
    query: QueryReader | None = None
    flags: Mapping[str, bool] = field(default_factory=dict)


def compile_op(op: AnyOp, version: Version | None, *, relaxed: bool = False) -> CompiledOp:
    """Resolve an operation for a microversion (None for an unversioned service).

    relaxed: validate bodies leniently, as the legacy API `/v2` does.
    """
    ok, kind = at(op.ok, version), at(op.body, version)
    return CompiledOp(
        ok=ok,
        statuses=IMPLICIT_STATUSES | {ok, *at(op.errors, version), *op.faults.values()},
        body=None if kind is None else BodyReader(kind, version, relaxed=relaxed, action=op.action),
        query=None if op.query is None else QueryReader(op.query, version),
        flags={name: version is None or version in span(text) for name, text in op.flags.items()},
    )


_NOT_CHOSEN = CompiledOp()


class Policy(Protocol):
    """The policy engine interface that request processing needs; `http.policy.Policy` implements it."""

    def allowed(self, rule: str, ctx: Context, target: dict[str, Any]) -> bool:
        """Return whether the rule lets the caller act on the target."""
        ...

    def authorize(self, rule: str, ctx: Context, target: dict[str, Any]) -> None:
        """Raise Forbidden, which names the rule, unless it lets the caller act on the target."""
        ...


class Service(Protocol):
    """The interface of `app.HttpService` that request processing needs."""

    @property
    def name(self) -> str: ...

    @property
    def api(self) -> Any: ...

    @property
    def error_format(self) -> ErrorFormat: ...

    @property
    def policy(self) -> Policy | None: ...

    @property
    def relaxed(self) -> bool: ...

    @property
    def auth_uri(self) -> str: ...


class Application(Protocol):
    """The interface of `app.App` that request processing needs."""

    negotiate: Callable[[Mapping[str, Any]], NegotiationResult]

    @property
    def service(self) -> Service: ...

    def get_compiled(self, op: AnyOp, version: Version | None) -> CompiledOp | None: ...


class Request(Generic[Api, Target_co]):
    """An API request, filled in by the request checks and then passed to the handler.

    api: the service's shared context.
    target: the object that the operation acts on, such as a server.
    path: the variables from the URL path.
    query, body: the validated and converted values.

    Only the checks use the following.
    rows: the API operations that may still match.
    document: the parsed, unvalidated body.
    compiled: the operation, resolved for the request's microversion.
    """

    __slots__ = (
        "_answers", "_base_url", "api", "app", "body", "compiled", "ctx", "document", "environ", "op", "path",
        "project_in_url", "query", "relaxed", "rows", "target", "version", "version_headers",
    )  # fmt: skip

    def __init__(self, app: Application, environ: dict[str, Any], ctx: Context | None) -> None:
        self.app = app
        self.api: Api = app.service.api
        self.environ = environ
        self.ctx: Context = ctx  # type: ignore[assignment]  # None only where the Op has auth=False
        self.rows: Sequence[AnyOp] = ()
        self.op: AnyOp = None  # type: ignore[assignment]  # set before the first check
        self.compiled = _NOT_CHOSEN
        self.document = NO_DOCUMENT
        self.path: dict[str, str] = {}
        self.query: dict[str, Any] = {}
        self.body: Any = None
        self.version: Version | None = None
        self.version_headers: Headers = ()
        self.target: Target_co = None  # type: ignore[assignment]  # stays None if the Op has no target
        self.project_in_url = ""
        self.relaxed = app.service.relaxed
        self._base_url = ""
        self._answers: dict[tuple[str, Any, Any], bool] = {}

    def flag(self, name: str) -> bool:
        """Return whether a named, version-dependent behaviour (`Op.flags`) applies in the request's microversion."""
        return self.compiled.flags[name]

    def header(self, name: str) -> str | None:
        """Return the value of a request header, or None."""
        key = name.upper().replace("-", "_")
        value: str | None = self.environ.get(key if key in ("CONTENT_TYPE", "CONTENT_LENGTH") else "HTTP_" + key)
        return value

    def add_log_fields(self, **fields: object) -> None:
        """Add fields to the request's access log line."""
        self.environ.setdefault(LOG_FIELDS, {}).update(fields)

    @property
    def stream(self) -> Any:
        """The request body as a file object, for operations with `stream=True`."""
        return self.environ["wsgi.input"]

    def allowed(self, rule: str, target: Any = None) -> bool:
        """Return whether the policy allows the caller to act on the target; by default, on the caller's own project."""
        policy = self.app.service.policy
        if policy is None:
            return True
        fields = self.policy_target(target)
        key = (rule, fields["project_id"], fields["user_id"])
        result = self._answers.get(key)  # a list checks the same rule for each of its objects
        if result is None:
            result = self._answers[key] = bool(policy.allowed(rule, self.ctx, fields))
        return result

    def authorize(self, rule: str, target: Any = None) -> None:
        """Raise Forbidden, naming the rule, unless the policy allows the caller to act on the target."""
        policy = self.app.service.policy
        if policy is not None:
            policy.authorize(rule, self.ctx, self.policy_target(target))

    def policy_target(self, target: Any) -> dict[str, Any]:
        """Return the fields of a target that policy rules compare."""
        if target is None:
            return {"project_id": self.ctx.project_id, "user_id": self.ctx.user_id}
        if isinstance(target, Mapping):
            return {"project_id": target.get("project_id"), "user_id": target.get("user_id")}
        return {"project_id": getattr(target, "project_id", None), "user_id": getattr(target, "user_id", None)}

    # -- addresses ------------------------------------------------------------------------------------------

    @property
    def base_url(self) -> str:
        """The application's URL for links, `scheme://host/prefix`, without a trailing slash."""
        if not self._base_url:
            self._base_url = get_link_base(self.environ) + to_url_path(self.environ.get("SCRIPT_NAME", ""))
        return self._base_url

    @property
    def path_info(self) -> str:
        """The path below `base_url`."""
        return str(self.environ.get("PATH_INFO", ""))

    @property
    def url(self) -> str:
        """The request's URL without its query."""
        return self.base_url + to_url_path(self.path_info)

    @property
    def collection_url(self) -> str:
        """The `base_url`, followed by the project id if the request's path included it."""
        return self.base_url + (f"/{self.project_in_url}" if self.project_in_url else "")


AnyOp = Op[Any, Any]
AnyRequest = Request[Any, Any]
"""Operations and requests of any service, for service-independent code."""
