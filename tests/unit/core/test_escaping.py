"""Users' text stays text in headers, logs and terminals."""

from __future__ import annotations

import logging
import sys

import pytest

from kilonova.cmd.support import render, table_output
from kilonova.core.escaping import PrintableLogRecord, to_header_value, to_printable
from kilonova.core.log import LineFormatter

FORGED, ESCAPED = "a\x1b[31mRED\nFORGED", r"a\x1b[31mRED\nFORGED"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (FORGED, ESCAPED),
        ("\r\x9b\u2028\u202e\udc80", r"\r\x9b\u2028\u202e\udc80"),
        ("тест\xa0👩\u200d💻", "тест\xa0👩\u200d💻"),
    ],
)
def test_only_control_characters_are_escaped(text: str, expected: str) -> None:
    assert to_printable(text) == expected


def test_a_header_carries_only_printable_ascii() -> None:
    assert to_header_value("a b/ä\r\nX: 1") == "a b/%C3%A4%0D%0AX: 1"


@pytest.mark.parametrize("formatter", [LineFormatter(), logging.Formatter()], ids=["own", "standard"])
def test_a_log_has_no_control_characters_in_messages_or_tracebacks(formatter: logging.Formatter) -> None:
    try:
        raise ValueError("b\x1b\r")
    except ValueError:
        record = PrintableLogRecord("x", logging.ERROR, "", 0, "No trait %s", (FORGED,), sys.exc_info())
    first, *_, last = formatter.format(record).split("\n")
    assert first.endswith(f"No trait {ESCAPED}")
    assert last.endswith(r"ValueError: b\x1b\r")


def test_tables_and_screens_print_no_control_characters(capsys: pytest.CaptureFixture[str]) -> None:
    table_output.show(("Name",), [(FORGED,)])
    render.print_paragraph(FORGED)
    render.print_capacity({"answer": FORGED, "fits": 0, "limits": []})
    render.print_comparison(("Host",), [(FORGED,)])
    assert capsys.readouterr().out.count(ESCAPED) == 4
