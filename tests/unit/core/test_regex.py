"""User-supplied regular expressions: matching, invalid patterns, and bounded run time."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
import sqlalchemy as sa

from kilonova.core.regex import PatternRefused, compile_matcher, is_regex, sql_regexp
from kilonova.sql.engine import Database


@pytest.mark.parametrize(
    ("pattern", "text", "found"),
    [
        ("b", "abc", True),
        ("^b", "abc", False),
        ("c$", "abc", True),
        ("a.c", "xabcx", True),
        (r"\d+", "a1", True),
        ("[xy]", "abc", False),
        ("ä", "ä", True),
        ("a|b", "b", True),
        ("A", "a", True),
        ("^[[:alpha:]]+[[:digit:]]$", "web1", True),
        ("[[:digit:]]", "digit:]", False),
        (r"^\w{1,255}$", "ä" * 255, True),
        ("a{2}", "aa", True),
    ],
)
def test_an_expression_is_found_anywhere(pattern: str, text: str, found: bool) -> None:
    assert compile_matcher(pattern)(text) is found
    assert sql_regexp(pattern, text) is found


@pytest.mark.parametrize(
    "pattern",
    [
        r"\brg",
        r"\Brg",
        r"\bä",
        r"т\b",
        r"\ba\b",
        r"\b \b",
        r"^\b.{5}\b$",
        r"(?m)^\bb$",
        r"(?s)\b.\bb",
        r"x|\B-",
        r"\b\W",
    ],
)
def test_word_boundaries_are_those_of_python_in_every_alphabet(pattern):
    for text in ("Ärger", "-rg", "bä", "тест-1", "тесты", "a", "ä a", "äa", "a\nb", "ä_", "😀-", "٣-", "é"):
        assert compile_matcher(pattern)(text) is bool(re.search(pattern, text, re.IGNORECASE)), text


@pytest.mark.parametrize("pattern", ["", "(", "*", "[a", "a{2,1}", r"\p{L}", "(?<n>a)", "a{99999999999}", "(" * 5000])
def test_invalid_expressions(pattern: str) -> None:
    assert not is_regex(pattern)


@pytest.mark.parametrize(
    ("pattern", "why"),
    [
        ("^(?!x)a", "look-around is not supported"),
        ("(?<=a)b", "look-around is not supported"),
        (r"(a)\1", "back references are not supported"),
        ("a++", "possessive quantifiers are not supported"),
        ("((a{1,1000}){1,1000}){1,1000}", "repeats too much"),
        ("a" * 2001, "too long"),
        (r"\ud800", "surrogate"),
    ],
    ids=lambda value: value[:20],
)
def test_a_valid_expression_that_cannot_be_searched_for_is_refused_with_the_reason(pattern: str, why: str) -> None:
    assert is_regex(pattern)
    with pytest.raises(PatternRefused, match=why):
        compile_matcher(pattern)


def test_null_matches_nothing() -> None:
    assert not sql_regexp("a*", None)


@pytest.mark.parametrize("pattern", ["(a+)+$", "^(a|a)*$", "(.*)*(.*)*(.*)*b", "^(([a-z])+.)+[A-Z]$"])
def test_no_expression_takes_long_even_in_a_database(pattern: str, tmp_path: Path) -> None:
    database = Database(f"sqlite:///{tmp_path / 'd.db'}")
    with database.read() as connection:
        text = "a" * 255 + "!"  # with backtracking, this would take longer than the timeout of the test
        found = connection.execute(sa.select(sa.literal(text).regexp_match(pattern))).scalar()
    database.dispose()
    assert not found
