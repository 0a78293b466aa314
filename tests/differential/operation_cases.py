"""Derives cases from the declared operations and their examples."""

import re
from itertools import pairwise
from urllib.parse import quote

from kilonova.http.versions import at, parse, span
from tests.differential.cases import PLACEHOLDER, UNKNOWN, Case, Request
from tests.differential.variants import ABSENT, get_schema, get_value, set_value, vary, vary_parameter

VERSIONS = tuple(f"2.{minor}" for minor in range(1, 105))


def is_in_nova(declaration):
    """Return whether an operation or a query parameter exists in a microversion of the recorded Nova."""
    return any(parse(version) in declaration.range for version in VERSIONS)


def get_name(op):
    return " ".join(filter(None, (op.method, op.path, op.action)))


def get_body_schema(op, version):
    kind = at(op.body, parse(version))
    return {} if kind is None else kind.schema(parse(version))


def _get_boundaries(versions, describe):
    """Return the pairs of neighbouring microversions that a function describes differently."""
    return [(old, new) for old, new in pairwise(versions) if describe(old) != describe(new)]


def _get_outline(schema):
    """Return a schema without those of its members, whose changes are not its own."""
    if schema is None:
        return None
    outline = {key: value for key, value in schema.items() if key not in ("properties", "items", "required", "anyOf")}
    return outline | {"anyOf": [_get_outline(part) for part in schema.get("anyOf", ())]}


def _describe_operation(op, version):
    number = parse(version)
    response = at(op.response, number)
    body = get_body_schema(op, version)
    return (
        number in op.range,
        at(op.ok, number),
        [number in flag for flag in map(span, op.flags.values())],
        response and response.schema(number),
        _get_outline(body),
        body.get("required"),
    )


class _Builder:
    """Builds the cases of one example."""

    def __init__(self, op, example):
        self.op, self.example = op, example
        self.versions = [version for version in VERSIONS if parse(version) in op.range and example.has(version)]

    def build(self, label, version, body=ABSENT, query="", **changes):
        example, op = self.example, self.op
        body = example.get_body(version) if body is ABSENT else body
        body = {op.action: body} if op.action else body
        path = example.path + (("&" if "?" in example.path else "?") + query if query else "")
        request = Request(op.method, path, body, version, example.user).but(**changes)
        label = f"{get_name(op)}: {label}"
        return Case(label, (request,), example.given, example.names, example.changes, example.then, example.undo)

    def vary_request(self):
        """Yield the valid request for each user and on both sides of each microversion that changes the operation."""
        example, newest = self.example, self.versions[-1]
        for user in ("member", "admin", "other")[: 3 if PLACEHOLDER.search(example.path) else 2]:
            yield self.build("valid", newest, user=user)
        pairs = _get_boundaries(VERSIONS, lambda version: _describe_operation(self.op, version))
        for version in dict.fromkeys((self.versions[0], *(version for pair in pairs for version in pair))):
            if example.has(version):
                yield self.build("valid", version)
        if self.versions[0] == "2.1":
            yield self.build("valid under /v2", "2.1", service="legacy")
        for name in PLACEHOLDER.findall(example.path):
            for label, text in (
                ("unknown", UNKNOWN),
                ("outside Latin-1", quote("雲")),
                ("in upper case", f"<{name.upper()}>"),
            ):
                yield self.build(f"<{name}> {label}", newest, path=example.path.replace(f"<{name}>", text))
        if self.op.method == "GET":
            query = self.op.query
            pairs = _get_boundaries(self.versions, lambda version: query and query.is_strict_at(parse(version)))
            for version in (newest, *(version for pair in pairs for version in pair)):
                yield self.build("unknown parameter", version, query="unknown=a")

    def vary_field(self, path):
        """Yield the variants of a field in each of its forms, and its valid value around each change."""
        example, name = self.example, ".".join(map(str, path)) or "body"

        def describe(version):
            schema = get_body_schema(self.op, version)
            parent = get_schema(schema, path[:-1]) or {}
            return _get_outline(get_schema(schema, path)), bool(path) and path[-1] in parent.get("required", ())

        pairs = _get_boundaries(self.versions, describe)
        ends = [
            version for version in (*(old for old, _ in pairs), self.versions[-1]) if describe(version)[0] is not None
        ]
        for version in ends or self.versions[-1:]:
            body = example.get_body(version, path)
            schema = get_schema(get_body_schema(self.op, version), path) or {}
            for label, value in vary(schema, get_value(body, path)):
                if path or value is not ABSENT:
                    yield self.build(f"{name} {label}", version, set_value(body, path, value))
        for version in (*ends[-1:], *(version for pair in pairs for version in pair)):
            yield self.build(f"{name} valid", version, example.get_body(version, path))
        if ends and example.is_optional(path):
            yield self.build(f"{name} valid", ends[-1], example.get_body(ends[-1], path), user="admin")
        if self.versions[0] == "2.1" and path[-1:] == ("name",):
            body = example.get_body("2.1", path)
            padded = set_value(body, path, f" {get_value(body, path)} ")
            yield self.build(f"{name} padded under /v2", "2.1", padded, service="legacy")

    def vary_parameter(self, name, value):
        """Yield the variants of a query parameter, and its valid value around each change."""

        def describe(version):
            param = self.op.query.get_params(parse(version)).get(name)
            return param and param.type.schema(parse(version))

        pairs = _get_boundaries(self.versions, describe)
        newest = [version for version in self.versions if describe(version) is not None][-1:] or self.versions[-1:]
        for user in dict.fromkeys((self.example.user, "admin")):
            for label, values in vary_parameter(describe(newest[0]) or {}, value):
                yield self.build(f"?{name} {label}", newest[0], query=_encode(name, values), user=user)
            for version in (self.versions[0], *self.example.query_versions, *(v for pair in pairs for v in pair)):
                yield self.build(f"?{name} valid", version, query=_encode(name, [value]), user=user)


def _encode(name, values):
    """Return a query string. Placeholders are not encoded."""
    query = "&".join(f"{name}={quote(value, safe='<>')}" for value in values)
    return re.sub("<[^>]*>", lambda match: match[0].replace("%20", " "), query)


def derive(op, example):
    """Yield the cases of an operation's example."""
    builder = _Builder(op, example)
    if example.is_first:
        yield from builder.vary_request()
    else:
        yield builder.build("valid", builder.versions[-1])
    for path in example.get_varied_paths():
        yield from builder.vary_field(path)
    for name, value in example.query.items():
        yield from builder.vary_parameter(name, value)
