"""Schema types for request bodies and queries: trees of fields, each with its range of microversions.

For each microversion, a tree is compiled once into a JSON schema (draft 4). If clients may send a value in several
forms, such as numbers as strings, a converter is compiled too. Unknown members are rejected, including members that
belong to other microversions.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field, replace
from ipaddress import ip_address
from typing import Any, Protocol

from kilonova.core.data_classes import dataclass
from kilonova.http.versions import ALWAYS, Since, Version, VersionRange, at, between, span

Schema = dict[str, Any]
Converter = Callable[[Any], Any]


class Type(Protocol):
    """The interface of schema types, which describe a JSON value in a request or response body."""

    def schema(self, version: Version | None) -> Schema:
        """Return the JSON schema of the value at a version."""
        ...

    def converter(self, version: Version | None) -> Converter | None:
        """Return a function that normalizes a value as sent by a client, or None if no conversion is needed."""
        ...


class _UnconvertedType:
    """A type whose values need no conversion."""

    def converter(self, version: Version | None) -> Converter | None:
        return None


@dataclass(frozen=True, slots=True)
class Str(_UnconvertedType):
    """A string, optionally restricted by length (`min`, `max`), named format (see `formats`) or pattern."""

    min: int | None = None
    max: int | None = None
    format: str | None = None
    pattern: str | None = None
    null: bool = False

    def schema(self, version: Version | None) -> Schema:
        schema: Schema = {"type": ["string", "null"] if self.null else "string"}
        constraints = {"minLength": self.min, "maxLength": self.max, "format": self.format, "pattern": self.pattern}
        return schema | {key: value for key, value in constraints.items() if value is not None}


@dataclass(frozen=True, slots=True)
class Int:
    """An integer, sent as a JSON number or as a string. `min` and `max` apply to both forms."""

    min: int | None = None
    max: int | None = None
    null: bool = False
    strict: bool = False  # accept a JSON number only

    def schema(self, version: Version | None) -> Schema:
        types = ["integer"] + ([] if self.strict else ["string"]) + (["null"] if self.null else [])
        schema: Schema = {"type": types if len(types) > 1 else types[0]}
        if not self.strict:
            bounds = "|".join(str(bound) if bound is not None else "" for bound in (self.min, self.max))
            schema["format"] = f"integer:{bounds}"
        if self.min is not None:
            schema["minimum"] = self.min
        if self.max is not None:
            schema["maximum"] = self.max
        return schema

    def converter(self, version: Version | None) -> Converter | None:
        return None if self.strict else lambda value: int(value) if isinstance(value, str) else value


TRUE_WORDS = ("True", "TRUE", "true", "1", "ON", "On", "on", "YES", "Yes", "yes")
FALSE_WORDS = ("False", "FALSE", "false", "0", "OFF", "Off", "off", "NO", "No", "no")


@dataclass(frozen=True, slots=True)
class Bool:
    """A boolean, sent as a JSON boolean or as a string such as "yes" or "0". `strict` rejects the strings."""

    strict: bool = False
    null: bool = False

    def schema(self, version: Version | None) -> Schema:
        if self.strict:
            return {"type": ["boolean", "null"] if self.null else "boolean"}
        words = [True, *TRUE_WORDS, False, *FALSE_WORDS] + ([None] if self.null else [])
        return {"type": ["boolean", "string"] + (["null"] if self.null else []), "enum": words}

    def converter(self, version: Version | None) -> Converter | None:
        return None if self.strict else lambda value: value in TRUE_WORDS if isinstance(value, str) else value


class Enum(_UnconvertedType):
    """One of a fixed set of values. A pair such as `("word", "2.15")` is valid from that microversion on."""

    __slots__ = ("values",)

    def __init__(self, *values: Any) -> None:
        self.values = values

    def schema(self, version: Version | None) -> Schema:
        allowed = [
            value if not isinstance(value, tuple) else value[0]
            for value in self.values
            if not isinstance(value, tuple) or version is None or version in span(value[1])
        ]
        return {"enum": allowed}


class _Null(_UnconvertedType):
    def schema(self, version: Version | None) -> Schema:
        return {"type": "null"}


class _Anything(_UnconvertedType):
    def schema(self, version: Version | None) -> Schema:
        return {}


Null = _Null()
Any_ = _Anything()


@dataclass(frozen=True, slots=True)
class Raw(_UnconvertedType):
    """A value with an explicit JSON schema, for cases that no other type covers."""

    document: Mapping[str, Any]

    def schema(self, version: Version | None) -> Schema:
        return dict(self.document)


@dataclass(frozen=True, slots=True)
class Arr:
    """A list whose items have one type."""

    item: Type | Since[Type]
    min: int | None = None
    max: int | None = None
    unique: bool = False
    null: bool = False

    def schema(self, version: Version | None) -> Schema:
        schema: Schema = {
            "type": ["array", "null"] if self.null else "array",
            "items": at(self.item, version).schema(version),
        }
        constraints = {"minItems": self.min, "maxItems": self.max, "uniqueItems": self.unique or None}
        return schema | {key: value for key, value in constraints.items() if value is not None}

    def converter(self, version: Version | None) -> Converter | None:
        convert = at(self.item, version).converter(version)
        if convert is None:
            return None
        return lambda value: [convert(item) for item in value] if isinstance(value, list) else value


@dataclass(frozen=True, slots=True)
class Map:
    """A JSON object with arbitrary keys that match a pattern, and values of one type."""

    key: str
    value: Type
    min: int | None = None
    max: int | None = None
    null: bool = False

    def schema(self, version: Version | None) -> Schema:
        schema: Schema = {
            "type": ["object", "null"] if self.null else "object",
            "patternProperties": {self.key: self.value.schema(version)},
            "additionalProperties": False,
        }
        constraints = {"minProperties": self.min, "maxProperties": self.max}
        return schema | {key: value for key, value in constraints.items() if value is not None}

    def converter(self, version: Version | None) -> Converter | None:
        convert = self.value.converter(version)
        if convert is None:
            return None
        return lambda value: {k: convert(v) for k, v in value.items()} if isinstance(value, dict) else value


class AnyOf:
    """A value of one of several types."""

    __slots__ = ("types",)

    def __init__(self, *types: Type) -> None:
        self.types = types

    def schema(self, version: Version | None) -> Schema:
        return {"anyOf": [kind.schema(version) for kind in self.types]}

    def converter(self, version: Version | None) -> Converter | None:
        converters = [convert for kind in self.types if (convert := kind.converter(version))]
        if not converters:
            return None

        def convert_all(value: Any) -> Any:
            for convert in converters:
                value = convert(value)
            return value

        return convert_all


@dataclass(frozen=True, slots=True)
class Converted:
    """A schema type that validates a value with a wrapped type, and then converts it.

    read: the conversion function.
    none: the value to use if the client sent null.
    """

    type: Type
    read: Callable[[Any], Any]
    none: Any = None

    def schema(self, version: Version | None) -> Schema:
        return self.type.schema(version)

    def converter(self, version: Version | None) -> Converter | None:
        return lambda value: self.none if value is None else self.read(value)


@dataclass(frozen=True, slots=True)
class Field:
    """A member of a JSON object in a body schema.

    The microversions that have it are given by `since` and `until`, or by a range in `when` (see `versions.span`).
    """

    name: str
    type: Type | Since[Type]
    required: bool | Since[bool] = False
    since: str | None = None
    until: str | None = None
    when: str | None = None

    @property
    def range(self) -> VersionRange:
        """The microversions in which the field exists."""
        return span(self.when) if self.when else between(self.since, self.until)


class Obj:
    """A JSON object with named members. open: accept unknown members. min: the minimum number of members."""

    __slots__ = ("fields", "min", "null", "open")

    def __init__(self, *fields: Field, open: bool = False, min: int | None = None, null: bool = False) -> None:
        self.fields, self.open, self.min, self.null = fields, open, min, null

    def at(self, version: Version | None) -> list[Field]:
        """Return the members that exist at a version."""
        return [row for row in self.fields if version is None or row.range is ALWAYS or version in row.range]

    def plus(self, *fields: Field) -> Obj:
        """Return a copy of the object type with additional members."""
        return Obj(*self.fields, *fields, open=self.open, min=self.min, null=self.null)

    def schema(self, version: Version | None) -> Schema:
        members = self.at(version)
        schema: Schema = {
            "type": ["object", "null"] if self.null else "object",
            "properties": {member.name: at(member.type, version).schema(version) for member in members},
        }
        if not self.open:
            schema["additionalProperties"] = False
        required = [member.name for member in members if at(member.required, version)]
        if required:
            schema["required"] = required
        if self.min is not None:
            schema["minProperties"] = self.min
        return schema

    def converter(self, version: Version | None) -> Converter | None:
        converters = {
            member.name: convert
            for member in self.at(version)
            if (convert := at(member.type, version).converter(version))
        }
        if not converters:
            return None

        def convert_members(value: Any) -> Any:
            if not isinstance(value, dict):
                return value
            return {k: converters[k](v) if k in converters else v for k, v in value.items()}

        return convert_members


@dataclass(frozen=True, slots=True)
class Param:
    """The declaration of a query parameter of an API operation.

    By default, the last value of a repeated parameter is used.

    many: keep all values instead.
    first: use the first value that is not empty instead. Without one, the parameter is absent.
    once: reject a repeated parameter.
    words: the parameter's description in the OpenAPI document.
    """

    name: str
    type: Type = field(default_factory=lambda: Str())
    many: bool = False
    once: bool = False
    since: str | None = None
    until: str | None = None
    words: str = ""
    first: bool = False

    @property
    def range(self) -> VersionRange:
        """The microversions in which the parameter exists."""
        return between(self.since, self.until)


@dataclass(frozen=True, slots=True)
class Query:
    """The schema of an API operation's query parameters. Unknown parameters are ignored by default.

    strict: the microversion from which unknown parameters are rejected, or True for all versions.
    open: pass unknown parameters to the handler, as lists.
    passed: a predicate that selects, by name, the parameters that the handler validates itself because their meaning
        depends on the caller.
    words: the query's description in the OpenAPI document.
    """

    params: tuple[Param, ...] = ()
    strict: str | bool = False
    open: bool = False
    passed: Callable[[str], bool] | None = None
    words: str | Since[str] = ""

    def is_strict_at(self, version: Version | None) -> bool:
        """Return whether unknown parameters are rejected in the given microversion."""
        if isinstance(self.strict, bool):
            return self.strict
        return version is None or version in span(self.strict)

    def get_params(self, version: Version | None) -> dict[str, Param]:
        """Return the parameters that exist in the given microversion, by name."""
        return {row.name: row for row in self.params if version is None or version in row.range}


def wrap(name: str, body: Type | Since[Type], *, open: bool = False) -> Obj:
    """Return the object type `{name: body}`, the envelope of most bodies. open: accept unknown members."""
    return Obj(Field(name, body, required=True), open=open)


def nullable(kind: Str) -> Str:
    """Return a copy of a string type that also accepts null."""
    return replace(kind, null=True)


def normalize_ip(text: str) -> str:
    """Return the canonical form of an IP address, for example `2001:db8::1` for `2001:DB8:0:0::01`."""
    return str(ip_address(text))


# -- types that many bodies use ------------------------------------------------------------------------------------

NAME = Str(1, 255, "name")
UNSTRIPPED_NAME = Str(1, 255, "unstripped_name")  # the legacy API does not remove white space around it
NAME_OR_NONE = Str(1, 255, null=True)
AZ_NAME = Str(1, 255, "az_name")
DESCRIPTION = Str(0, 255, "printable", null=True)
FQDN = Str(1, 255, "fqdn")
HOSTNAME = Str(2, 63, "hostname")
POSINT = Int(1)
NONNEG = Int(0)
INT31_POSITIVE = Int(1, 2147483647)
INT31 = Int(0, 2147483647)
UUID = Str(format="uuid")
IP = Converted(Str(format="ip"), normalize_ip)
IPV4 = Converted(Str(format="ipv4"), normalize_ip)
IPV6 = Converted(Str(format="ipv6"), normalize_ip)
BASE64 = Str(format="base64")
BOOL = Bool()
METADATA_KEY = r"^[a-zA-Z0-9-_:. ]{1,255}$"
METADATA = Map(METADATA_KEY, Str(max=255))
METADATA_NULL = Map(METADATA_KEY, Str(max=255, null=True))
TAG = Str(1, 60, "tag")
TAGS = Arr(TAG, max=50)
TRUSTED_CERTS = Arr(Str(1), 1, 50, unique=True, null=True)
FLAVOR_REF = Raw({"type": ["string", "integer"], "minLength": 1})
DEVICE = Str(format="device", null=True)
