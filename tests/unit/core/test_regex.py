"""User-supplied regular expressions: matching, invalid patterns, and bounded run time."""

from __future__ import annotations

from pathlib import Path

import pytest
import sqlalchemy as sa

from kilonova.core.regex import compile_matcher, is_regex, sql_regexp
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
        ("A", "a", False),
        ("a{2}", "aa", True),
    ],
)
def test_an_expression_is_found_anywhere(pattern: str, text: str, found: bool) -> None:
    assert compile_matcher(pattern)(text) is found
    assert sql_regexp(pattern, text) is found


@pytest.mark.parametrize(
    "pattern",
    [
        "",
        "(",
        "*",
        "[a",
        "a{2,1}",
        r"(a)\1",
        "(?=a)",
        "((a{1,1000}){1,1000}){1,1000}",
        "(" * 5000,
    ],
)
def test_invalid_expressions(pattern: str) -> None:
    assert not is_regex(pattern)


def test_null_and_invalid_expressions_match_nothing() -> None:
    assert not sql_regexp("a", None)
    assert not sql_regexp("(", "(")


@pytest.mark.parametrize("pattern", ["(a+)+$", "^(a|a)*$", "(.*)*(.*)*(.*)*b", "^(([a-z])+.)+[A-Z]$"])
def test_no_expression_takes_long_even_in_a_database(pattern: str, tmp_path: Path) -> None:
    database = Database(f"sqlite:///{tmp_path / 'd.db'}")
    with database.read() as connection:
        text = "a" * 255 + "!"  # with backtracking, this would take longer than the timeout of the test
        found = connection.execute(sa.select(sa.literal(text).regexp_match(pattern))).scalar()
    database.dispose()
    assert not found
