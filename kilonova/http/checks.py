"""The checks that a request passes before its handler runs, in the order in which each kind of service makes them.

Of two mistakes in a request, the earlier check decides which error the client gets. Two things are decided before: a
request without a token, and a path or method that no row has.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final
from urllib.parse import parse_qsl

from kilonova.core import json
from kilonova.core.errors import Invalid, KilonovaError, NotFound
from kilonova.http.op import BODY, NO_DOCUMENT, OPERATION, AnyRequest
from kilonova.http.task_waits import wait_for_task
from kilonova.http.versions import show

Check = Callable[[AnyRequest], None]
"""Reads a part of the request, or raises the error that the client gets."""


class MalformedJson(Invalid):
    """The body is not JSON."""

    code, message = "malformed_json", "The request body is not valid JSON."


class NestedTooDeeply(Invalid):
    """The body has more levels than any operation needs."""

    code, message = "nested_too_deeply", "The request body is nested more than {most} levels deep."


class NullInQuery(Invalid):
    """A query parameter holds a null character."""

    code, message = "null_in_query", "The query parameter {name!r} may not hold a null character."


class NotTextInQuery(Invalid):
    """A query parameter holds bytes that are not UTF-8."""

    code, message = "not_text_in_query", "The query parameter {name!r} may hold only text in UTF-8, percent-encoded."


class MalformedAction(Invalid):
    """The body of an action is not an object with exactly one key."""

    code, message = "malformed_action", "The body of an action must be a JSON object with exactly one member."


class NoSuchAction(Invalid):
    """No version has the action."""

    code, message = "no_such_action", "There is no such action: {action}"


class WrongProject(Invalid):
    """The project in the URL is not the token's."""

    code, message = "wrong_project", "Malformed request URL: URL's project_id {url!r} doesn't match the token's."


class WrongMediaType(KilonovaError):
    """The service does not read bodies of this media type."""

    status, code, message = 415, "wrong_media_type", "The content type {given!r} is not supported."


class NoContentType(Invalid):
    """The request has a body and no Content-Type."""

    code, message = "no_content_type", "A content-type header required with a body."


class NotAtThisVersion(NotFound):
    """The operation exists at other versions only."""

    code = "not_at_this_version"
    message = "{operation} does not exist at microversion {version}. It exists {range}."


# -- version and operation -------------------------------------------------------------------------------------------


def negotiate_version(request: AnyRequest) -> None:
    """Choose the microversion that the headers ask for."""
    found = request.app.negotiate(request.environ)
    request.version_headers = found.headers
    if found.error is not None:
        raise found.error.with_traceback(None)  # the error is kept for the next request that asks the same
    request.version = found.version


def choose_action(request: AnyRequest) -> None:
    """Among the actions of a path, choose the one that the body names; the body is then that action's value."""
    rows, document = request.rows, request.document
    if rows[0].action is None:
        return
    if not isinstance(document, dict) or len(document) != 1:
        raise MalformedAction
    ((action, value),) = document.items()
    request.rows = [row for row in rows if row.action == action]
    if not request.rows:
        raise NoSuchAction(action=action)
    request.op, request.document = request.rows[0], value
    request.environ[OPERATION] += f" {action}"


def check_project(request: AnyRequest) -> None:
    """Refuse a project in the URL that is not the token's."""
    given = request.project_in_url
    has_token = request.environ.get("kilonova.context") is not None
    if given and has_token and given != request.ctx.project_id:
        raise WrongProject(url=given)


def choose_operation(request: AnyRequest) -> None:
    """Choose the row that holds at the request's version."""
    for op in request.rows:
        compiled = request.app.compiled(op, request.version)
        if compiled is not None:
            request.op, request.compiled = op, compiled
            return
    op, version = request.rows[0], "" if request.version is None else show(request.version)
    ranges = " and ".join(row.range.words for row in request.rows)
    raise NotAtThisVersion(operation=op.action or f"{op.method} {op.path}", version=version, range=ranges)


# -- query and body --------------------------------------------------------------------------------------------------


def read_query(request: AnyRequest) -> None:
    """Check and convert the query parameters."""
    text, reader = request.environ.get("QUERY_STRING", ""), request.compiled.query
    if "%00" in text or "\0" in text:
        raise NullInQuery(name=_parameter_with("\0", text))
    if reader is None:
        return
    values: dict[str, list[str]] = {}
    try:
        pairs = parse_qsl(text, keep_blank_values=True, errors="strict") if text else ()
    except UnicodeDecodeError:
        raise NotTextInQuery(name=_parameter_with("\ufffd", text)) from None
    for name, value in pairs:
        values.setdefault(name, []).append(value)
    request.query = reader.read(values)


def check_media_type(request: AnyRequest) -> None:
    """Refuse a body that says to be of a media type which the service does not read."""
    environ = request.environ
    if environ.get("CONTENT_TYPE") and _has_body(environ) and not request.op.stream:
        _check_media_type(request)


def parse_json(request: AnyRequest) -> None:
    """Parse the body, if there is one. Actions need one, and operations that stream read it themselves."""
    environ, op = request.environ, request.op
    length = environ.get("CONTENT_LENGTH")
    if op.stream or not (length or op.action):
        return
    data: bytes = environ["wsgi.input"].read(int(length)) if length else b""
    environ[BODY] = data
    if data or op.action:
        request.document = _parse(data)


def read_body(request: AnyRequest) -> None:
    """Check the parsed body against the row's fields, and convert it."""
    body, document = request.compiled.body, request.document
    if body is not None:
        request.body = body.read(None if document is NO_DOCUMENT else document)
    elif document is not NO_DOCUMENT:
        request.body = document


def require_content_type(request: AnyRequest) -> None:
    """Refuse a body without a Content-Type."""
    if _has_body(request.environ) and not request.environ.get("CONTENT_TYPE"):
        raise NoContentType


def require_media_type(request: AnyRequest) -> None:
    """For an operation that takes a body: refuse a media type which the service does not read, or none."""
    if request.compiled.body is not None:
        _check_media_type(request)


def parse_expected_json(request: AnyRequest) -> None:
    """Parse the body of an operation that takes one. Others ignore it."""
    if request.compiled.body is not None:
        parse_json(request)


# -- policy and target -----------------------------------------------------------------------------------------------


def authorize(request: AnyRequest) -> None:
    """Check the row's policy, unless the rule looks at the target."""
    op = request.op
    if op.policy and (op.policy_first or op.target is None):
        request.authorize(op.policy)


def find_target(request: AnyRequest) -> None:
    """Find the object that the operation acts on, and check the policy if that looks at it."""
    op = request.op
    if op.target is not None:
        request.target = op.target(request)
        if op.policy and not op.policy_first:
            request.authorize(op.policy, request.target)


BODY_FIRST: Final[tuple[Check, ...]] = (
    negotiate_version,
    check_media_type,
    parse_json,
    choose_action,
    check_project,
    choose_operation,
    read_query,
    read_body,
    authorize,
    find_target,
    wait_for_task,
)
"""The order of Compute, and of every service that does not say otherwise."""

BODY_LAST: Final[tuple[Check, ...]] = (
    negotiate_version,
    require_content_type,
    check_project,
    choose_operation,
    require_media_type,
    authorize,
    read_query,
    find_target,
    parse_expected_json,
    read_body,
)
"""The order of Placement, which has no actions."""


# -- parts -----------------------------------------------------------------------------------------------------------


def _has_body(environ: dict[str, Any]) -> bool:
    return environ.get("CONTENT_LENGTH", "0") not in ("", "0")


def _check_media_type(request: AnyRequest) -> None:
    given = request.environ.get("CONTENT_TYPE") or None
    if (given or "").partition(";")[0].strip().lower() not in request.app.service.error_format.media_types:
        raise WrongMediaType(given=given)


def _parameter_with(char: str, query: str) -> str:
    """Return the name of the parameter that holds a character."""
    return next((name for name, value in parse_qsl(query, keep_blank_values=True) if char in name + value), "")


_DEEPEST: Final = 50
"""Levels of a body. No operation needs ten, and walking very deep ones would exhaust the stack."""


def _parse(data: bytes) -> Any:
    try:
        document = json.loads(data)
    except (ValueError, RecursionError):
        raise MalformedJson from None
    if data.count(b"[") + data.count(b"{") > _DEEPEST and _is_deep(document):
        raise NestedTooDeeply(most=_DEEPEST)
    return document


def _is_deep(document: Any) -> bool:
    level = [document]
    for _ in range(_DEEPEST):
        inner = [
            value.values() if isinstance(value, dict) else value for value in level if isinstance(value, dict | list)
        ]
        level = [value for values in inner for value in values]
    return bool(level)
