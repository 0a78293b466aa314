"""Validation of request bodies and queries against JSON schemas, using two validators.

A fast validator written in Rust accepts valid requests. If it rejects one, the Python `jsonschema` validator makes the
final decision and writes the message: Nova uses it too, and clients know its messages.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator, Mapping
from functools import cache
from itertools import islice
from typing import TYPE_CHECKING, Any

from kilonova.core.errors import Invalid
from kilonova.http import string_formats
from kilonova.http.fields import Converter, Query, Schema, Type
from kilonova.http.versions import Version

if TYPE_CHECKING:
    import jsonschema


class BodyInvalid(Invalid):
    """The body does not match its schema. The detail `report` has the validator's full message."""

    code = "body_invalid"


class QueryInvalid(Invalid):
    """The query does not match its schema. The detail `report` has the validator's full message."""

    code = "query_invalid"


def _iter_formats(schema: Any) -> Iterator[str]:
    if isinstance(schema, Mapping):
        if isinstance(schema.get("format"), str):
            yield schema["format"]
        for value in schema.values():
            yield from _iter_formats(value)
    elif isinstance(schema, list | tuple):
        for value in schema:
            yield from _iter_formats(value)


_MAX_ERRORS = 100
"""Maximum number of errors compared to find the most relevant one. A large body can have tens of thousands."""


class Validator:
    """The fast (Rust) and the Python validator for one JSON schema, each compiled on first use."""

    __slots__ = ("_gate", "_words", "schema")

    def __init__(self, schema: Schema) -> None:
        self.schema = schema
        self._gate: Callable[[Any], bool] | None = None
        self._words: jsonschema.Draft4Validator | None = None

    def is_valid(self, value: Any) -> bool:
        """Return whether the value matches the schema."""
        if self._gate is None:
            import jsonschema_rs

            checks = {
                format_name: string_formats.get_validator(format_name)
                for format_name in set(_iter_formats(self.schema))
            }
            self._gate = jsonschema_rs.Draft4Validator(self.schema, formats=checks, validate_formats=True).is_valid
        return self._gate(value) or not any(True for _ in self._get_python_validator().iter_errors(value))

    def find_best_error(self, value: Any) -> tuple[list[Any], Any, str, Exception]:
        """Return the most relevant error of an invalid value, as (path, value, short message, full error)."""
        from jsonschema.exceptions import best_match

        error = best_match(islice(self._get_python_validator().iter_errors(value), _MAX_ERRORS))
        assert error is not None
        return list(error.absolute_path), error.instance, _truncate(_get_message(error)), error

    def _get_python_validator(self) -> jsonschema.Draft4Validator:
        if self._words is None:
            import jsonschema

            checker = jsonschema.FormatChecker(formats=())
            for format_name in set(_iter_formats(self.schema)):
                checker.checkers[format_name] = (_skip_non_strings(string_formats.get_validator(format_name)), ())
            self._words = _build_validator_class()(self.schema, format_checker=checker)
        return self._words


@cache
def _build_validator_class() -> Any:
    """Return the Python validator's class with a linear `uniqueItems`: its own compares unsortable items in pairs."""
    import jsonschema

    def check_unique(validator: Any, unique: bool, value: Any, schema: Schema) -> Iterator[jsonschema.ValidationError]:
        if unique and isinstance(value, list) and len(set(map(_to_key, value))) < len(value):
            yield jsonschema.ValidationError(f"{value!r} has non-unique elements")

    extend: Callable[..., Any] = jsonschema.validators.extend
    return extend(jsonschema.Draft4Validator, {"uniqueItems": check_unique})


def _to_key(value: Any) -> Hashable:
    """Return a key that equal JSON values share: 1 equals 1.0, but not true.

    Numbers become text, because a client could choose many with the same hash.
    """
    if isinstance(value, dict):
        return frozenset((name, _to_key(item)) for name, item in value.items())
    if isinstance(value, list):
        return tuple(map(_to_key, value))
    return repr(int(value) if isinstance(value, float) and value.is_integer() else value)


def _get_message(error: jsonschema.ValidationError) -> str:
    """Return a validation error's message. If a value matches none of several schemas, list what each expects."""
    if error.validator == "format":
        return string_formats.get_error_text(str(error.validator_value))
    if error.context:
        return " and ".join(dict.fromkeys(_get_message(inner) for inner in error.context))
    return str(error.message)


def _skip_non_strings(check: Callable[[str], bool]) -> Callable[[object], bool]:
    return lambda value: check(value) if isinstance(value, str) else True


_STRIPPED = frozenset(("name", "az_name", "keypair_name", "keypair_name_2_92"))
"""Formats of names. The legacy API accepts them with white space around them."""


_MAY_BE_NULL = frozenset(("base64",))
"""Formats of optional members, such as a server's user data, that may be null in the legacy API."""


def clean_legacy_body(schema: Schema, value: Any) -> Any:
    """Clean up a body for the legacy API `/v2`, which ignores unknown members and whitespace around names."""
    for alternative in schema.get("anyOf", ()):  # at most one of them is an object with members
        value = clean_legacy_body(alternative, value)
    if isinstance(value, dict) and "properties" in schema:
        known = schema["properties"]
        closed = schema.get("additionalProperties") is False
        return {
            key: clean_legacy_body(known[key], item) if key in known else item
            for key, item in value.items()
            if (key in known or not closed) and not (item is None and known.get(key, {}).get("format") in _MAY_BE_NULL)
        }
    if isinstance(value, list) and "items" in schema:
        return [clean_legacy_body(schema["items"], item) for item in value]
    if isinstance(value, str) and schema.get("format") in _STRIPPED:
        return value.strip()
    return value


class BodyReader:
    """The validator and converter for an operation's request body.

    relaxed: tolerate the mistakes that the legacy API `/v2` accepts.
    action: for actions, the name by which error messages refer to the whole body.
    """

    __slots__ = ("action", "convert", "relaxed", "validator")

    def __init__(
        self, kind: Type, version: Version | None, *, relaxed: bool = False, action: str | None = None
    ) -> None:
        self.validator = Validator(kind.schema(version))
        self.convert: Converter | None = kind.converter(version)
        self.relaxed = relaxed
        self.action = action

    def read(self, value: Any) -> Any:
        """Validate a body and return its converted value. Raises BodyInvalid, naming the field, value and reason."""
        if self.relaxed:
            value = clean_legacy_body(self.validator.schema, value)
        if not self.validator.is_valid(value):
            path, offending, message, report = self.validator.find_best_error(value)
            path = path if self.action is None else [self.action, *path]
            if not path:
                raise BodyInvalid(message, report=report)
            field = next((part for part in reversed(path) if isinstance(part, str)), path[-1])  # the list, not an index
            text = f"Invalid input for field/attribute {field}. Value: {_truncate(offending)}. {message}"
            raise BodyInvalid(text, report=report)
        return self.convert(value) if self.convert else value


class QueryReader:
    """The validator and converter for an operation's query parameters."""

    __slots__ = ("_converters", "_known", "_open", "_passed", "_strict", "_validator")

    def __init__(self, query: Query, version: Version | None) -> None:
        self._known = query.get_params(version)
        self._strict = query.is_strict_at(version)
        self._open = query.open
        self._passed = query.passed or (lambda name: False)
        self._converters = {
            name: convert for name, row in self._known.items() if (convert := row.type.converter(version))
        }
        items: dict[str, Schema] = {
            name: {"type": "array", "items": row.type.schema(version)} for name, row in self._known.items()
        }
        for name, row in self._known.items():
            if row.once:
                items[name]["maxItems"] = 1
        self._validator = Validator({"type": "object", "properties": items})

    def read(self, values: Mapping[str, list[str]]) -> dict[str, Any]:
        """Validate a query and return its converted values by name. Raises QueryInvalid, naming the parameter."""
        if self._strict:
            unknown = [name for name in values if name not in self._known and not self._passed(name)]
            if unknown:
                names = ", ".join(repr(name) for name in unknown)
                verb = "was" if len(unknown) == 1 else "were"
                report = f"Additional properties are not allowed ({names} {verb} unexpected)"
                raise QueryInvalid(f"Additional query parameters are not allowed ({names} unexpected).", report=report)
        known_values = {name: list(raw_values) for name, raw_values in values.items() if name in self._known}
        if known_values and not self._validator.is_valid(known_values):
            path, offending, message, error = self._validator.find_best_error(known_values)
            text = f"Invalid input for query parameters {path[0]}. Value: {_truncate(offending)}. {message}"
            raise QueryInvalid(text, report=error)
        result: dict[str, Any] = {}
        for name, raw_values in known_values.items():
            param, convert = self._known[name], self._converters.get(name)
            used = [value for value in raw_values if value][:1] if param.first else raw_values
            if converted := [convert(value) for value in used] if convert else used:
                result[name] = converted if param.many else converted[-1]
        if self._open:
            result |= {name: list(raw_values) for name, raw_values in values.items() if name not in self._known}
        return result


def _truncate(value: Any) -> str:
    """Truncate the middle of a long text, so that an error message does not echo everything a client sent."""
    text = str(value)
    return text if len(text) <= 300 else text[:150] + " … " + text[-150:]
