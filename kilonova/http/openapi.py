"""Generates an OpenAPI 3.1 document from a service's operations, for one microversion.

It has paths, parameters, bodies of requests and responses, statuses, policies and version ranges.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from kilonova.http import string_formats
from kilonova.http.error_format import PLAIN_ERROR, REASONS
from kilonova.http.fields import Param, Schema
from kilonova.http.operation import IMPLICIT_STATUSES, AnyOp
from kilonova.http.versions import ALWAYS, Version, Versions, at, format_version

Document = dict[str, Any]

_KNOWN_FORMATS: Final = frozenset(("uuid", "ipv4", "ipv6", "date-time", "regex"))
"""Formats that JSON Schema defines. The others become descriptions."""


def build_document(
    title: str,
    server: str,
    ops: Iterable[AnyOp],
    versions: Versions,
    version: Version,
    *,
    fault: Schema,
    in_path: Mapping[str, Schema] | None = None,
) -> Document:
    """Build the OpenAPI document of a service for one microversion.

    server: the service's URL, absolute or relative to the document.
    fault: the schema of error bodies.
    in_path: the schemas of path variables; unlisted variables are strings.
    """
    grouped: dict[tuple[str, str], list[AnyOp]] = {}
    for op in ops:
        if version in op.range:
            grouped.setdefault((op.path, op.method), []).append(op)
    paths: dict[str, Document] = {}
    for (path, method), variants in sorted(grouped.items(), key=lambda entry: entry[0]):
        paths.setdefault(path, {})[method.lower()] = _build_operation(variants, version, in_path or {})
    return {
        "openapi": "3.1.0",
        "info": {"title": title, "version": format_version(version)},
        "servers": [{"url": server}],
        "paths": paths,
        "components": {
            "securitySchemes": {"token": {"type": "apiKey", "in": "header", "name": "X-Auth-Token"}},
            "parameters": {"version": _build_version_header(versions, version)},
            "schemas": {"fault": convert_schema(fault)},
        },
        "security": [{"token": []}],
    }


def _build_version_header(versions: Versions, version: Version) -> Document:
    return {
        "name": "OpenStack-API-Version",
        "in": "header",
        "required": True,
        "description": f"From {format_version(versions.minimum)} to {format_version(versions.maximum)}. "
        f"This document describes {format_version(version)}.",
        "schema": {"const": f"{versions.service} {format_version(version)}"},
    }


def _build_operation(ops: list[AnyOp], version: Version, in_path: Mapping[str, Schema]) -> Document:
    """Build the OpenAPI entry for one method of a path: a single operation, or all actions that share it."""
    first = ops[0]
    parameters = [*_build_path_parameters(first, in_path), *_build_query_parameters(first, version)]
    entry: Document = {
        "operationId": _get_operation_id(first),
        "parameters": [*parameters, {"$ref": "#/components/parameters/version"}],
        "responses": _build_responses(ops, version),
    }
    summary = (
        _get_summary(first.handler.__doc__)
        if first.action is None
        else "One of: " + ", ".join(map(_get_action, ops)) + "."
    )
    if summary:
        entry["summary"] = summary
    description = at(first.query.words, version) if first.query else ""
    if description:
        entry["description"] = description
    body = _build_body(ops, version)
    if body is not None:
        entry["requestBody"] = {"required": True, "content": {"application/json": {"schema": body}}}
    if not first.auth:
        entry["security"] = []
    rules = {_get_action(op) or "": op.policy for op in ops if op.policy}
    if rules:
        entry["x-policy"] = rules.get("") or rules
    if first.action is None and first.range is not ALWAYS:
        entry["x-versions"] = str(first.range)
    return entry


def _get_operation_id(op: AnyOp) -> str:
    return re.sub(r"[^a-zA-Z0-9]+", "_", f"{op.method.lower()}{op.path}").strip("_")


def _get_action(op: AnyOp) -> str:
    return op.action or ""


def _get_summary(docstring: str | None) -> str:
    return (docstring or "").partition("\n")[0].strip()


def _build_path_parameters(op: AnyOp, schemas: Mapping[str, Schema]) -> list[Document]:
    return [
        {"name": name, "in": "path", "required": True, "schema": convert_schema(schemas.get(name, {"type": "string"}))}
        for name in re.findall(r"{([^}]*)}", op.path)
    ]


def _build_query_parameters(op: AnyOp, version: Version) -> list[Document]:
    if op.query is None:
        return []
    return [_build_query_parameter(name, row, version) for name, row in op.query.get_params(version).items()]


def _build_query_parameter(name: str, param: Param, version: Version) -> Document:
    base = {"name": name, "in": "query"} | ({"description": param.words} if param.words else {})
    schema = convert_schema(param.type.schema(version))
    if param.many:
        return {**base, "explode": True, "schema": {"type": "array", "items": schema}}
    return {**base, "schema": schema}


def _build_body(ops: list[AnyOp], version: Version) -> Schema | None:
    if ops[0].action is None:
        kind = at(ops[0].body, version)
        return None if kind is None else convert_schema(kind.schema(version))
    return {"oneOf": [_build_action_body(op, version) for op in ops]}


def _build_action_body(op: AnyOp, version: Version) -> Schema:
    kind = at(op.body, version)
    return {
        "title": op.action,
        "description": _get_summary(op.handler.__doc__),
        "type": "object",
        "required": [op.action],
        "properties": {_get_action(op): {} if kind is None else convert_schema(kind.schema(version))},
        "additionalProperties": False,
    }


def _build_responses(ops: list[AnyOp], version: Version) -> Document:
    """Build the OpenAPI `responses` object for API operations that share a path, with success statuses first.

    If only some of the actions on the path return a status, its description names those actions.
    """
    successes: dict[int, list[str]] = {}
    failures: dict[int, list[str]] = {}
    for op in ops:
        for status in (at(op.ok, version), *op.or_ok):
            successes.setdefault(status, []).append(_get_action(op))
        errors = {*at(op.errors, version), *op.faults.values(), *(IMPLICIT_STATUSES if op.auth else ())}
        for status in sorted(errors - {at(op.ok, version)}):
            failures.setdefault(status, []).append(_get_action(op))
    responses: Document = {
        str(status): {"description": _describe_status(status, actions, ops)} | _build_content(status, ops, version)
        for status, actions in sorted(successes.items())
    }
    for status, actions in sorted(failures.items()):
        if status < 400:
            responses.setdefault(str(status), {"description": _describe_status(status, actions, ops)})
            continue
        content = _build_error_content(status)
        responses.setdefault(str(status), {"description": _describe_status(status, actions, ops), "content": content})
    return responses


def _build_error_content(status: int) -> Document:
    fault = {"$ref": "#/components/schemas/fault"}
    # The size of a body is checked before the request reaches an operation.
    return {"application/json": {"schema": {"anyOf": [fault, PLAIN_ERROR]} if status == 413 else fault}}


def _build_content(status: int, ops: list[AnyOp], version: Version) -> Document:
    """Build the `content` of a success status. Actions that share the status may have different bodies or none."""
    types = [(op.action, at(op.response, version)) for op in ops if status in (at(op.ok, version), *op.or_ok)]
    schemas = [
        convert_schema(kind.schema(version)) | ({"title": action} if action else {})
        for action, kind in types
        if kind is not None and status != 204
    ]
    if not schemas:
        return {}
    return {"content": {"application/json": {"schema": schemas[0] if len(schemas) == 1 else {"anyOf": schemas}}}}


def _describe_status(status: int, actions: list[str], ops: list[AnyOp]) -> str:
    reason = REASONS.get(status, "Error")
    return reason if len(actions) == len(ops) else f"{reason}: {', '.join(actions)}"


def convert_schema(schema: Any) -> Any:
    """Convert a JSON schema from draft 4 to 2020-12 (OpenAPI 3.1). Custom formats become descriptions."""
    if isinstance(schema, list):
        return [convert_schema(entry) for entry in schema]
    if not isinstance(schema, dict):
        return schema
    converted = {
        key: {name: convert_schema(inner) for name, inner in value.items()}
        if key in ("properties", "patternProperties")
        else value
        if key in ("enum", "required")
        else convert_schema(value)
        for key, value in schema.items()
    }
    format_name = schema.get("format")
    if isinstance(format_name, str) and format_name not in _KNOWN_FORMATS:
        del converted["format"]
        converted["description"] = string_formats.get_error_text(format_name)
    if converted.get("exclusiveMinimum") is True:
        converted["exclusiveMinimum"] = converted.pop("minimum")
    return converted
