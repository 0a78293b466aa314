"""Reads the text and JSON files that people write, with errors that give the file, the line and the cause.

An error never quotes the file, which could contain a secret.
"""

from __future__ import annotations

import codecs
import json as standard_json
import locale
import re
import unicodedata
from pathlib import Path
from typing import Any

from kilonova.core import json


class FileInvalid(ValueError):
    """A file cannot be read or has a mistake. The text is `file:line: cause`, without a line if none is at fault."""

    def __init__(self, path: str | Path, line: int | None, cause: str) -> None:
        self.location, self.cause = f"{path}:{line}" if line else str(path), cause
        self.line = line
        super().__init__(f"{self.location}: {cause}")


def read_text(path: str | Path, *, allow_bom: bool = True) -> str:
    """Return the text of a UTF-8 file. Raises FileInvalid.

    allow_bom: false for files that a library reads again, and that it would misread with a byte order mark.
    """
    try:
        data = Path(path).read_bytes()
    except OSError as error:
        raise FileInvalid(path, None, (error.strerror or str(error)).lower()) from error
    if data.startswith(codecs.BOM_UTF8) and not allow_bom:
        raise FileInvalid(path, 1, "save the file as UTF-8 without a byte order mark")
    data = data.removeprefix(codecs.BOM_UTF8)
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        raise FileInvalid(path, data.count(b"\n", 0, error.start) + 1, "save the file as UTF-8") from None
    if "\0" in text:  # UTF-16 without a byte order mark
        raise FileInvalid(path, text.count("\n", 0, text.index("\0")) + 1, "save the file as UTF-8")
    return text


def check_locale(path: str | Path, text: str) -> None:
    """Raise FileInvalid if a library, which reads the file in the encoding of the locale, could not decode its text."""
    try:
        text.encode().decode(encoding := locale.getpreferredencoding(False))
    except UnicodeDecodeError as error:
        cause = f"the locale's encoding {encoding} lacks a character in this line: set LC_ALL=C.UTF-8"
        raise FileInvalid(path, error.object.count(b"\n", 0, error.start) + 1, cause) from None


def find_odd_space(text: str) -> str | None:
    """Return a clause that names the first character that only looks like a space or is invisible, or None."""
    for char in text:
        if char != " " and unicodedata.category(char) in ("Zs", "Cf"):
            return f"it has the character U+{ord(char):04X} ({unicodedata.name(char, 'invisible').lower()})"
    return None


def read_json(path: str | Path) -> Any:
    """Return the document in a JSON file. Raises FileInvalid."""
    return parse_json(path, read_text(path))


def parse_json(path: str | Path, text: str) -> Any:
    """Return the document in the text of a JSON file. Raises FileInvalid."""
    try:
        return json.loads(text)
    except ValueError as error:
        if not text.strip():
            raise FileInvalid(path, None, "the file is empty") from None
        position, cause = _explain_json_error(text, str(error))
        line = None if position is None else text.count("\n", 0, position) + 1
        raise FileInvalid(path, line, f"this is not valid JSON: {cause}") from None


def _explain_json_error(text: str, message: str) -> tuple[int | None, str]:
    """Return the position and the cause of a syntax error. The standard library's parser explains more than msgspec."""
    try:
        standard_json.loads(text)
    except standard_json.JSONDecodeError as error:
        if odd := find_odd_space(text[error.pos : error.pos + 1]):
            return error.pos, odd
        before = text[: error.pos + 1].rstrip()
        if comma := re.search(r",\s*[]}]\Z", before) or re.compile(r",\s*[]}]").match(text, error.pos):
            return comma.start(), "a comma follows the last item"
        return error.pos, error.msg[0].lower() + error.msg[1:].removesuffix(" at").removesuffix(" starting")
    except (RecursionError, ValueError):
        return None, "it is nested too deeply, or has too long a number"
    byte = re.search(r" \(byte (\d+)\)", message)  # what only strict JSON forbids, such as NaN
    position = len(text.encode()[: int(byte[1])].decode(errors="ignore")) if byte else None
    return position, re.sub(r"^JSON is malformed: | \(byte \d+\)", "", message)
