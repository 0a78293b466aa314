"""The checks that a request must pass before its handler runs, and their order for each kind of service.

If a request has two mistakes, the earlier check determines the error. A missing token and an unknown path or method are
rejected before any check runs.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final
from urllib.parse import parse_qsl

from kilonova.core import json
from kilonova.core.errors import Invalid, KilonovaError, NotFound
from kilonova.http.long_polling import wait_for_task
from kilonova.http.operation import BODY, NO_DOCUMENT, OPERATION, AnyRequest
from kilonova.http.versions import format_version

Check = Callable[[AnyRequest], None]
"""A function that parses or validates a part of the request, and raises the error for the client."""


class MalformedJson(Invalid):
    """The body is not JSON."""

    code, message = "malformed_json", "The request body is not valid JSON."


class NestedTooDeeply(Invalid):
    """The JSON body is nested more deeply than any operation needs."""

    code, message = "nested_too_deeply", "The request body is nested more than {most} levels deep."


class NullInQuery(Invalid):
    """A query parameter holds a null character."""

    code, message = "null_in_query", "The query parameter {name!r} may not hold a null character."


class TextUnstorable(Invalid):
    """A string in the body has a null character, which PostgreSQL refuses, or is too long for MariaDB's TEXT."""

    code, message = "text_unstorable", "Invalid input for field/attribute {name}. It may not {what}."


class QueryEncodingInvalid(Invalid):
    """A query parameter holds bytes that are not UTF-8."""

    code, message = "not_text_in_query", "The query parameter {name!r} may hold only text in UTF-8, percent-encoded."


class MalformedAction(Invalid):
    """The body of an action is not an object with exactly one key."""

    code, message = "malformed_action", "The body of an action must be a JSON object with exactly one member."


class ActionUnknown(Invalid):
    """The action named in the body does not exist in any microversion."""

    code, message = "no_such_action", "There is no such action: {action}"


class ProjectMismatch(Invalid):
    """The project id in the URL differs from the token's project."""

    code, message = "wrong_project", "Malformed request URL: URL's project_id {url!r} doesn't match the token's."


class MediaTypeUnsupported(KilonovaError):
    """The service does not accept request bodies of this media type."""

    status, code, message = 415, "wrong_media_type", "The content type {given!r} is not supported."


class ContentTypeMissing(Invalid):
    """The request has a body and no Content-Type."""

    code, message = "no_content_type", "A content-type header required with a body."


class OperationNotInVersion(NotFound):
    """The operation exists, but not in the requested microversion."""

    code = "not_at_this_version"
    message = "{operation} does not exist at microversion {version}. It exists {range}."


# -- version and operation -------------------------------------------------------------------------------------------


def negotiate_version(request: AnyRequest) -> None:
    """Set the request's microversion from its headers. Raises an error if it is malformed or unsupported."""
    result = request.app.negotiate(request.environ)
    request.version_headers = result.headers
    if result.error is not None:
        raise result.error.with_traceback(None)  # the error is cached for later requests with this version
    request.version = result.version


def choose_action(request: AnyRequest) -> None:
    """Select the action that the body's single key names, and replace the body with that key's value."""
    rows, document = request.rows, request.document
    if rows[0].action is None:
        return
    if not isinstance(document, dict) or len(document) != 1:
        raise MalformedAction
    ((action, value),) = document.items()
    request.rows = [row for row in rows if row.action == action]
    if not request.rows:
        raise ActionUnknown(action=action)
    request.op, request.document = request.rows[0], value
    request.environ[OPERATION] += f" {action}"


def check_project(request: AnyRequest) -> None:
    """Raise ProjectMismatch if the project id in the URL differs from the token's project."""
    project_id = request.project_in_url
    has_token = request.environ.get("kilonova.context") is not None
    if project_id and has_token and project_id != request.ctx.project_id:
        raise ProjectMismatch(url=project_id)


def choose_operation(request: AnyRequest) -> None:
    """Select the operation that exists in the request's microversion. Raises OperationNotInVersion if none does."""
    for op in request.rows:
        compiled = request.app.get_compiled(op, request.version)
        if compiled is not None:
            request.op, request.compiled = op, compiled
            return
    op, version = request.rows[0], "" if request.version is None else format_version(request.version)
    ranges = " and ".join(row.range.phrase for row in request.rows)
    raise OperationNotInVersion(operation=op.action or f"{op.method} {op.path}", version=version, range=ranges)


# -- query and body --------------------------------------------------------------------------------------------------


def read_query(request: AnyRequest) -> None:
    """Validate and convert the query parameters."""
    text, reader = request.environ.get("QUERY_STRING", ""), request.compiled.query
    if "%00" in text or "\0" in text:
        raise NullInQuery(name=_find_parameter_with("\0", text))
    if reader is None:
        return
    values: dict[str, list[str]] = {}
    try:
        pairs = parse_qsl(text, keep_blank_values=True, errors="strict") if text else ()
    except UnicodeDecodeError:
        raise QueryEncodingInvalid(name=_find_parameter_with("\ufffd", text)) from None
    for name, value in pairs:
        values.setdefault(name, []).append(value)
    request.query = reader.read(values)


def check_media_type(request: AnyRequest) -> None:
    """Raise MediaTypeUnsupported if the body has a Content-Type that the service does not accept."""
    environ = request.environ
    if environ.get("CONTENT_TYPE") and _has_body(environ) and not request.op.stream:
        _check_media_type(request)


def parse_json(request: AnyRequest) -> None:
    """Parse the JSON body, if any. Actions require a body; streaming operations read theirs themselves."""
    environ, op = request.environ, request.op
    length = environ.get("CONTENT_LENGTH")
    if op.stream or not (length or op.action):
        return
    data: bytes = environ["wsgi.input"].read(int(length)) if length else b""
    environ[BODY] = data
    if data or op.action:
        request.document = _parse(data)


def read_body(request: AnyRequest) -> None:
    """Validate the parsed body against the operation's schema, and convert its values."""
    body, document = request.compiled.body, request.document
    if body is not None:
        request.body = body.read(None if document is NO_DOCUMENT else document)
    elif document is not NO_DOCUMENT:
        request.body = document
    data = request.environ.get(BODY, b"")
    if len(data) > _MAX_TEXT_BYTES or b"\\u0000" in data:
        _check_texts(request.op.action or "body", document)


def require_content_type(request: AnyRequest) -> None:
    """Raise ContentTypeMissing if the request has a body but no Content-Type."""
    if _has_body(request.environ) and not request.environ.get("CONTENT_TYPE"):
        raise ContentTypeMissing


def require_media_type(request: AnyRequest) -> None:
    """Raise MediaTypeUnsupported if the operation takes a body and the Content-Type is missing or unsupported."""
    if request.compiled.body is not None:
        _check_media_type(request)


def parse_expected_json(request: AnyRequest) -> None:
    """Parse the JSON body if the operation takes one; otherwise ignore the body."""
    if request.compiled.body is not None:
        parse_json(request)


# -- policy and target -----------------------------------------------------------------------------------------------


def authorize(request: AnyRequest) -> None:
    """Check the API operation's policy rule, unless the rule needs the object that the request acts on.

    In that case, `find_target` checks the rule after it has looked up the object.
    """
    op = request.op
    if op.policy and (op.policy_first or op.target is None):
        request.authorize(op.policy)


def find_target(request: AnyRequest) -> None:
    """Look up the object that the operation acts on, then check the policy rule if it depends on that object."""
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
"""The order of checks for Compute, and the default for other services."""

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
"""The order of checks for Placement, which has no actions."""


# -- parts -----------------------------------------------------------------------------------------------------------


def _has_body(environ: dict[str, Any]) -> bool:
    return environ.get("CONTENT_LENGTH", "0") not in ("", "0")


def _check_media_type(request: AnyRequest) -> None:
    given = request.environ.get("CONTENT_TYPE") or None
    if (given or "").partition(";")[0].strip().lower() not in request.app.service.error_format.media_types:
        raise MediaTypeUnsupported(given=given)


def _find_parameter_with(char: str, query: str) -> str:
    """Return the name of the first query parameter that contains the character."""
    return next((name for name, value in parse_qsl(query, keep_blank_values=True) if char in name + value), "")


_MAX_TEXT_BYTES: Final = 65_535
_INJECTED_FILE: Final = "contents"  # a quota limits this field


def _check_texts(name: str, value: Any) -> None:
    """Raise TextUnstorable unless every database can store the value's keys and strings. name: that of its field."""
    if isinstance(value, dict):
        for key, item in value.items():
            _check_texts(name, key)
            _check_texts(key, item)
    elif isinstance(value, list):
        for item in value:
            _check_texts(name, item)
    elif isinstance(value, str) and "\0" in value:
        raise TextUnstorable(name=name, what="hold a null character")
    elif isinstance(value, str) and len(value.encode()) > _MAX_TEXT_BYTES and name != _INJECTED_FILE:
        raise TextUnstorable(name=name, what=f"be longer than {_MAX_TEXT_BYTES} bytes in UTF-8")


_MAX_DEPTH: Final = 50
"""Maximum nesting depth of a body. No operation needs ten levels, and very deep bodies would exhaust the stack."""


def _parse(data: bytes) -> Any:
    try:
        document = json.loads(data)
    except (ValueError, RecursionError):
        raise MalformedJson from None
    if data.count(b"[") + data.count(b"{") > _MAX_DEPTH and _is_deep(document):
        raise NestedTooDeeply(most=_MAX_DEPTH)
    return document


def _is_deep(document: Any) -> bool:
    level = [document]
    for _ in range(_MAX_DEPTH):
        inner = [
            value.values() if isinstance(value, dict) else value for value in level if isinstance(value, dict | list)
        ]
        level = [value for values in inner for value in values]
    return bool(level)
