"""The JSON codec: stored documents and API responses depend on its exact output and errors."""

import enum
import uuid
from datetime import datetime

import pytest

from kilonova.core import json


class Text(str):
    pass


class Number(int):
    pass


class Color(enum.StrEnum):
    RED = "red"


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ({"b": [1, 1.0, None, True], "a": (0.1,)}, '{"b":[1,1.0,null,true],"a":[0.1]}'),
        ([float("nan"), float("inf")], "[null,null]"),
        ([2**64 - 1, -(2**63)], "[18446744073709551615,-9223372036854775808]"),
        ("é/\0\n", '"é/\\u0000\\n"'),
        ([Text("a"), Number(1), Color.RED], '["a",1,"red"]'),
        ({1: 2}, '{"1":2}'),
        (datetime(2020, 1, 2, 3, 4, 5), '"2020-01-02T03:04:05"'),
        (datetime(2020, 1, 2, 3, 4, 5, 600), '"2020-01-02T03:04:05.000600"'),
        (uuid.UUID(int=1), '"00000000-0000-0000-0000-000000000001"'),
    ],
)
def test_values_are_written_compactly_in_utf_8(value, text):
    assert (json.dumps(value), json.dump_str(value)) == (text.encode(), text)


def circular():
    value = []
    value.append(value)
    return value


@pytest.mark.parametrize("value", [object(), "\ud800", {None: 1}, circular()], ids=["type", "surrogate", "key", "loop"])
def test_a_value_without_a_json_form_is_a_type_error(value):
    with pytest.raises(TypeError):
        json.dumps(value)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("18446744073709551615", 2**64 - 1),
        ("18446744073709551616", float(2**64)),
        ("-9223372036854775808", -(2**63)),
        ("-9223372036854775809", float(-(2**63))),
        ('{"a": [1, 100000000000000000000]}', {"a": [1, 1e20]}),
        ('"100000000000000000000"', "100000000000000000000"),
        ('"\\ud83d\\ude00"', "😀"),
        ('{"a": 1, "a": 2}', {"a": 2}),
    ],
)
def test_texts_are_parsed_and_integers_beyond_64_bits_become_floats(text, value):
    assert repr(json.loads(text)) == repr(json.loads(text.encode())) == repr(value)


INVALID = [
    "", "NaN", "-Infinity", "1e999", "9" * 400, "9" * 5000, "[1,]", "1 1", '"\\ud800"', '"\ud800"', b'"\xff"',
    b"\xef\xbb\xbf1", "[NaN, 100000000000000000000]", "[" * 500_000 + "]" * 500_000, None,
]  # fmt: skip


@pytest.mark.parametrize("data", INVALID, ids=lambda data: ascii(data)[:12])
def test_anything_but_strict_json_is_a_value_error(data):
    with pytest.raises(ValueError):
        json.loads(data)
