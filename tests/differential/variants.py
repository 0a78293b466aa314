"""Derives the values to try for a field or a query parameter from its JSON schema and a valid value."""

from tests.differential.cases import PLACEHOLDER, UNKNOWN

ABSENT = object()
LONG = 256
"""The length that is tried where a schema has no maximum: one more than most columns hold."""
MAX_ENUM_VALUES = 12


def _change_case(text):
    """Return the text in another letter case. Placeholders become upper case."""
    return text.upper() if PLACEHOLDER.search(text) or text.islower() else text.swapcase()


def get_alternatives(schema):
    return [schema, *(part for inner in schema.get("anyOf", ()) for part in get_alternatives(inner))]


def _get_limit(schema, key):
    return next((part[key] for part in get_alternatives(schema) if key in part), None)


def vary_text(schema, text):
    """Yield (label, value) for a string."""
    yield from (("empty", ""), ("padded", f" {text} "), ("in another case", _change_case(text)))
    yield "outside Latin-1", f"{text}雲"
    if PLACEHOLDER.fullmatch(text):
        yield "unknown", UNKNOWN
    elif _get_limit(schema, "enum") is None:
        shortest, longest = _get_limit(schema, "minLength") or 1, _get_limit(schema, "maxLength")
        for length in (shortest - 1, shortest, *((longest, longest + 1) if longest else (LONG,))):
            if length <= 2**16:
                yield f"of length {length}", "a" * length


def _vary_number(schema, number):
    lowest, highest = _get_limit(schema, "minimum"), _get_limit(schema, "maximum")
    for value in (
        *((-1, 0) if lowest is None else (lowest - 1, lowest)),
        *((highest, highest + 1) if highest else (2**31,)),
    ):
        yield f"= {value}", value
    yield from (("empty", ""), ("as text", str(number)), ("padded", f" {number} "), ("as a fraction", number + 0.5))


def _vary_list(schema, items):
    yield from (("empty", []), ("repeated", items * 2))
    longest = _get_limit(schema, "maxItems")
    if longest and isinstance(items[0], str):
        for length in (longest, longest + 1):
            yield f"of length {length}", [f"item{n}" for n in range(length)]


def _vary_object(schema, members):
    yield "empty", {}
    if _get_limit(schema, "patternProperties"):
        key, value = next(iter(members.items()))
        for label, other in vary_text({"maxLength": 255}, key):
            yield f"with a key {label}", {other: value}
    else:
        yield "with an unknown member", members | {"unknown": "a"}


def vary(schema, value):
    """Yield (label, value) for the values to try instead of a valid one. A container's members are not varied."""
    yield from (("absent", ABSENT), ("null", None))
    if isinstance(value, bool):
        others = (not value, "", "yes", "Off", "tRUE", " true ", 1)
        yield from ((f"= {other!r}", other) for other in others)
    elif isinstance(value, int | float):
        yield from _vary_number(schema, value)
    elif isinstance(value, str):
        yield from vary_text(schema, value)
        yield "as a number", 7
    elif isinstance(value, list):
        yield from _vary_list(schema, value)
    elif isinstance(value, dict):
        yield from _vary_object(schema, value)
    else:
        yield from (("empty", {}), ("as text", "a"))
    if not isinstance(value, bool):
        yield from ((f"= {other!r}", other) for other in (_get_limit(schema, "enum") or ())[:MAX_ENUM_VALUES])


def vary_parameter(schema, value):
    """Yield (label, values) for a query parameter."""
    yield "valid", [value]
    if value.isdigit():
        texts = [(f"= {other}", other) for other in ("-1", "0", "2147483648", "1.5")]
        texts += [("empty", ""), ("padded", f" {value} "), ("outside Latin-1", "雲")]
    else:
        texts = list(vary_text({"enum": ()}, value))
    texts += [(f"= {other}", str(other)) for other in _get_limit(schema, "enum") or ()]
    yield from ((label, [text]) for label, text in texts)
    other = "0" if value.isdigit() else "other"
    yield from (("repeated, valid first", [value, other]), ("repeated, valid last", [other, value]))


def walk(value, path=()):
    """Yield the path of every member of a document. Of a list only the last item counts."""
    if isinstance(value, dict):
        members = value.items()
    else:
        members = list(enumerate(value))[-1:] if isinstance(value, list) else ()
    for key, member in members:
        yield (*path, key)
        yield from walk(member, (*path, key))


def get_value(document, path):
    """Return the value at a path, or ABSENT."""
    for key in path:
        try:
            document = document[key]
        except (LookupError, TypeError):
            return ABSENT
    return document


def set_value(document, path, value):
    """Return a copy of a document with another value at a path, or without the member if the value is ABSENT."""
    if not path:
        return value
    copy = document.copy()
    if len(path) == 1 and value is ABSENT:
        del copy[path[0]]
    else:
        copy[path[0]] = set_value(get_value(document, path[:1]), path[1:], value)
    return copy


def get_schema(schema, path):
    """Return the schema of the value at a path, or None if the document may not have it."""
    for key in path:
        found = []
        for part in get_alternatives(schema):
            if isinstance(key, int):
                found += [part["items"]] if "items" in part else []
            else:
                found += [part["properties"][key]] if key in part.get("properties", ()) else []
                found += part.get("patternProperties", {}).values()
        if not found:
            return None
        schema = found[0]
    return schema
