"""Converts a YAML document to typed structs, with errors that give the line of the mistake.

The field's type decides how a scalar is read, so `22.04`, `010` and `no` stay as written where text is expected.
A type's `Meta(extra=...)` can have a `pattern` with the `words` that explain it, a number's `unit`, or the `units` of a
mapping's numbers by a word of their keys.
"""

from __future__ import annotations

import difflib
import re
from functools import cache
from typing import Any, Final, TypeVar

import msgspec
from msgspec import inspect

from kilonova.core import lazy_imports
from kilonova.core.text_files import FileInvalid, find_odd_space

with lazy_imports.postpone():
    import yaml

    from kilonova.core import yaml_documents

_FLAGS: Final = {"true": True, "yes": True, "on": True, "false": False, "no": False, "off": False}
_PLAIN_TAG: Final = re.compile(r"tag:yaml\.org,2002:(null|bool|int|float|timestamp|str|seq|map|merge|value)")
"""The tags that PyYAML gives to values without one. Any other would have no effect."""


class Located(msgspec.Struct, kw_only=True, frozen=True):
    """A mapping of the document. lines: of its start by "", and of its values by key, such as `extra_specs.hw:x`."""

    lines: dict[str, int] = msgspec.field(default_factory=dict)

    def get_line(self, key: str = "") -> int | None:
        """Return the line of a key's value, or else of the mapping."""
        return self.lines.get(key) or self.lines.get("")


T = TypeVar("T", bound=Located)


def parse(name: str, text: str, kind: type[T], *, has_secrets: bool = False) -> T:
    """Parse the text of the file `name`. An empty value counts as absent. Raises FileInvalid.

    has_secrets: errors quote no key either, because a missing space or quote turns a value into a key.
    """
    try:
        root = yaml_documents.compose(name, text)
    except FileInvalid:
        for number, line in enumerate(text.split("\n"), 1):
            if odd := find_odd_space("".join(re.findall(r"^[\s-]*|:\s", line))):  # where YAML needs plain spaces
                raise FileInvalid(name, number, f"this is not valid YAML: {odd}") from None
        raise
    if root is None:
        raise FileInvalid(name, None, "the file is empty")
    result: T = _Reader(name, has_secrets=has_secrets).read(root, _inspect(kind), "the file", {})
    return result


_inspect: Final = cache(inspect.type_info)


class _Reader:
    def __init__(self, name: str, *, has_secrets: bool) -> None:
        self._name, self._has_secrets = name, has_secrets

    def _describe_key(self, key: str) -> str:
        return "a key" if self._has_secrets else f"the key {key[:64]!r}"

    def _fail(self, node: yaml.Node, cause: str) -> FileInvalid:
        return FileInvalid(self._name, node.start_mark.line + 1, cause)

    def read(self, node: yaml.Node, kind: Any, key: str, lines: dict[str, int], unit: str | None = None) -> Any:
        if not _PLAIN_TAG.fullmatch(node.tag):
            raise self._fail(node, f"quote the value of {key}, which starts with an exclamation mark")
        lines[key] = node.start_mark.line + 1
        if isinstance(kind, inspect.UnionType):
            kind = kind.types[0]  # the other one is None
        extra: dict[str, Any] = {"unit": unit}
        if isinstance(kind, inspect.Metadata):
            kind, extra = kind.type, extra | (kind.extra or {})
        if isinstance(kind, inspect.StructType):
            return self._read_struct(node, kind, key)
        if isinstance(kind, inspect.DictType):
            return self._read_dict(node, kind, key, lines, extra.get("units", {}))
        if isinstance(kind, inspect.VarTupleType):
            if not isinstance(node, yaml.SequenceNode):
                raise self._fail(node, f"{key} must be a list")
            return tuple(self.read(item, kind.item_type, f"an item of {key}", {}) for item in node.value)
        if not isinstance(node, yaml.ScalarNode) or _is_empty(node):
            raise self._fail(node, f"{key} must be a single value")
        return self._read_scalar(node, kind, key, extra)

    def _read_dict(
        self, node: yaml.Node, kind: inspect.DictType, key: str, lines: dict[str, int], units: dict[str, str]
    ) -> dict[str, Any]:
        values = {}
        for name, (_, value) in self._get_pairs(node, key).items():
            lines[f"{key}.{name}"] = value.start_mark.line + 1
            what = f"an entry of {key}" if self._has_secrets else f"{key}.{name}"
            unit = next((units[word] for word in name.split("_") if word in units), None)
            values[name] = self.read(value, kind.value_type, what, lines, unit)
        return values

    def _read_scalar(self, node: yaml.ScalarNode, kind: Any, key: str, extra: dict[str, Any]) -> Any:
        text: str = node.value
        if odd := find_odd_space(text[:1] + text[-1:]):
            raise self._fail(node, f"{key} is not valid: {odd}")
        if "\0" in text:
            raise self._fail(node, f"{key} has an escape that stands for no valid character")
        if isinstance(kind, inspect.BoolType):
            if text.lower() not in _FLAGS:
                raise self._fail(node, f"{key} must be true or false")
            return _FLAGS[text.lower()]
        if isinstance(kind, inspect.IntType):
            low, high = kind.ge or 0, kind.le or 2**31 - 1
            if not re.fullmatch(r"-?[0-9]{1,10}", text) or not low <= int(text) <= high:
                unit = f", in {extra['unit']} and without the unit" if extra["unit"] else ""
                raise self._fail(node, f"{key} must be a whole number from {low} to {high}{unit}")
            return int(text)
        if isinstance(kind, inspect.LiteralType) and text not in kind.values:
            raise self._fail(node, f"{key} must be one of {', '.join(map(str, kind.values))}")
        if "pattern" in extra and not re.fullmatch(extra["pattern"], text):
            raise self._fail(node, f"{key} must be {extra['words']}")
        return text

    def _read_struct(self, node: yaml.Node, kind: inspect.StructType, what: str) -> Any:
        fields = {field.name: field for field in kind.fields if field.name != "lines"}
        values, lines = {}, {"": node.start_mark.line + 1}
        for name, (key, value) in self._get_pairs(node, what).items():
            if name not in fields:
                similar = difflib.get_close_matches(name[:64].lower(), fields, 1)
                advice = find_odd_space(name) or (
                    f"did you mean {similar[0]}?" if similar else f"the keys here are {', '.join(fields)}"
                )
                raise self._fail(key, f"{self._describe_key(name)} is unknown: {advice}")
            if not _is_empty(value):
                values[name] = self.read(value, fields[name].type, name, lines)
        for name, field in fields.items():
            if field.required and name not in values:
                raise self._fail(node, f"{what} lacks {name}")
        return kind.cls(**values, lines=lines)

    def _get_pairs(self, node: yaml.Node, what: str) -> dict[str, tuple[yaml.Node, yaml.Node]]:
        """Return a mapping's key and value nodes by key, with those that `<<` merges into it."""
        if not isinstance(node, yaml.MappingNode):
            raise self._fail(node, f"{what} must be a mapping of keys to values")
        merged: dict[str, tuple[yaml.Node, yaml.Node]] = {}
        own: dict[str, tuple[yaml.Node, yaml.Node]] = {}
        for key, value in node.value:
            if not isinstance(key, yaml.ScalarNode) or "\0" in key.value or not _PLAIN_TAG.fullmatch(key.tag):
                raise self._fail(key, "a key must be text")
            if key.tag == "tag:yaml.org,2002:merge":
                for source in value.value if isinstance(value, yaml.SequenceNode) else [value]:
                    for name, pair in self._get_pairs(source, "the value of <<").items():
                        merged.setdefault(name, pair)
            elif key.value in own:
                line = own[key.value][0].start_mark.line + 1
                raise self._fail(key, f"{self._describe_key(key.value)} is already in line {line}")
            else:
                own[key.value] = key, value
        return merged | own


def _is_empty(node: yaml.Node) -> bool:
    return node.tag == "tag:yaml.org,2002:null"
