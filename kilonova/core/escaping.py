"""Escaping of users' text, so that it stays text in URLs, headers, logs and terminals."""

from __future__ import annotations

import logging
import re
import traceback
from typing import Any, Final
from urllib.parse import quote

_CONTROLS: Final = "\x00-\x09\x0b-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ud800-\udfff"
"""Control characters other than the line feed, line separators, overrides of the text direction, and surrogates."""
_CONTROL: Final = re.compile(f"[\n{_CONTROLS}]")
_CONTROL_WITHIN_LINES: Final = re.compile(f"[{_CONTROLS}]")
_NOT_IN_HEADERS: Final = re.compile("[^ -~]+")


def to_url_segment(value: object) -> str:
    """Percent-encode a name or id as one segment of a URL's path."""
    return quote(str(value), safe="", errors="surrogatepass")  # the server refuses what is not UTF-8


def to_url_path(wsgi_path: str) -> str:
    """Percent-encode a path as WSGI passes it: its bytes, decoded as Latin-1."""
    return quote(wsgi_path, "/:", "latin-1", "replace")


def to_header_value(text: str) -> str:
    """Percent-encode the characters that an HTTP header cannot carry: all but printable ASCII."""
    if text.isascii() and text.isprintable():
        return text
    return _NOT_IN_HEADERS.sub(lambda found: quote(found[0], errors="replace"), text)


def to_printable(text: str, *, keep_lines: bool = False) -> str:
    """Replace control characters by Python's escapes, for a log or terminal. keep_lines: except for line feeds."""
    if text.isprintable():
        return text
    pattern = _CONTROL_WITHIN_LINES if keep_lines else _CONTROL
    return pattern.sub(lambda found: found[0].encode("unicode_escape").decode(), text)


def to_printable_document(value: Any) -> Any:
    """Return a copy of a JSON document in which all keys and strings are printable."""
    if isinstance(value, dict):
        return {to_printable_document(key): to_printable_document(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [to_printable_document(item) for item in value]
    return to_printable(value) if isinstance(value, str) else value


class PrintableLogRecord(logging.LogRecord):
    """A log record whose message is one printable line. Pass the class to `logging.setLogRecordFactory`."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        if self.exc_info and self.exc_info[1] is not None:
            text = "".join(traceback.format_exception(*self.exc_info)).rstrip("\n")
            self.exc_text = to_printable(text, keep_lines=True)

    def getMessage(self) -> str:
        return to_printable(super().getMessage())
