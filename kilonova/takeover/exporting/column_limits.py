"""The limits of the text columns in an export's new databases, and which texts they take for equal."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from typing import Final

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass

ESCAPED: Final = "Characters that the database cannot store are written as their code points, such as U+1F680."
REPLACED: Final = "Characters that the database cannot store are replaced, because their code points do not fit."
SHORTENED: Final = "A text is cut to the size of its column."

_BEYOND_BMP: Final = re.compile("[\U00010000-\U0010ffff]")
_NOT_ASCII: Final = re.compile("[^\0-\x7f]")
_UNSTORABLE: Final = {"utf8mb4": None, "utf8mb3": _BEYOND_BMP, "utf8": _BEYOND_BMP}
_BATCH: Final = 200
_MYSQL_COLUMNS: Final = sa.text(
    "SELECT table_name, column_name, data_type, character_maximum_length, character_octet_length, character_set_name,"
    " collation_name, @@character_set_connection FROM information_schema.columns"
    " WHERE table_schema = DATABASE() AND character_set_name IS NOT NULL AND data_type <> 'enum'"
)


@dataclass(frozen=True, slots=True)
class TextLimits:
    """The limits of a text column. None stands for no limit.

    unstorable: matches a character that its character set lacks.
    collation: its name in MySQL or MariaDB. The other databases compare texts exactly.
    """

    characters: int | None = None
    size: int | None = None
    unstorable: re.Pattern[str] | None = None
    collation: str | None = None

    def fit(self, text: str) -> tuple[str, list[str]]:
        """Return a text as the column can store it, and a sentence for each change."""
        changes: list[str] = []
        if self.unstorable and not text.isascii() and self.unstorable.search(text):
            escaped = self.unstorable.sub(lambda match: f"U+{ord(match[0]):04X}", text)
            replaced = self.unstorable.sub("\ufffd" if self.unstorable is _BEYOND_BMP else "?", text)
            text, changes = (escaped, [ESCAPED]) if self.holds(escaped) else (replaced, [REPLACED])
        if self.holds(text):
            return text, changes
        return text[: self.characters].encode()[: self.size].decode(errors="ignore"), [*changes, SHORTENED]

    def escape_json(self, document: str) -> str:
        """Return the same JSON document, with escapes for the characters that the column cannot store."""
        return document if document.isascii() or not self.unstorable else self.unstorable.sub(_to_escapes, document)

    def holds(self, text: str) -> bool:
        """Return whether a text is short enough."""
        if self.characters is not None and len(text) > self.characters:
            return False
        return self.size is None or len(text) * 4 <= self.size or len(text.encode()) <= self.size


def _to_escapes(match: re.Match[str]) -> str:
    digits = match[0].encode("utf-16-be").hex()
    return "".join(f"\\u{digits[start : start + 4]}" for start in range(0, len(digits), 4))


def read_limits(connection: sa.Connection, tables: Mapping[str, sa.Table]) -> dict[str, dict[str, TextLimits]]:
    """Return the limits of the text columns, by table and column."""
    limits: dict[str, dict[str, TextLimits]] = {name: {} for name in tables}
    is_mysql = connection.dialect.name in ("mysql", "mariadb")
    for table, column, found in _read_mysql_limits(connection) if is_mysql else _list_lengths(tables):
        if table in limits:
            limits[table][column] = found
    return limits


def _list_lengths(tables: Mapping[str, sa.Table]) -> Iterator[tuple[str, str, TextLimits]]:
    for name, table in tables.items():
        yield from ((name, one.name, TextLimits(one.type.length)) for one in table.c if isinstance(one.type, sa.String))


def _read_mysql_limits(connection: sa.Connection) -> Iterator[tuple[str, str, TextLimits]]:
    for table, column, kind, characters, size, charset, collation, of_connection in connection.execute(_MYSQL_COLUMNS):
        patterns = [_UNSTORABLE.get(name, _NOT_ASCII) for name in (charset, of_connection)]
        unstorable = _NOT_ASCII if _NOT_ASCII in patterns else next(filter(None, patterns), None)
        is_text = str(kind).endswith("text")  # the others are limited in characters
        yield (
            table,
            column,
            TextLimits(None if is_text else characters, size if is_text else None, unstorable, collation),
        )


def fetch_sort_keys(connection: sa.Connection, limits: TextLimits, texts: Collection[str]) -> dict[str, str]:
    """Return a key for each text, which is the same for those that a unique index of the column takes for equal.

    The server computes them, because its collations differ between releases.
    """
    if limits.collation is None:
        return {text: text for text in texts}
    charset = limits.collation.partition("_")[0]
    weight = f"HEX(WEIGHT_STRING(CONVERT(:t{{}} USING {charset}) COLLATE {limits.collation}))"
    distinct, keys = sorted({" ", *texts}), dict[str, str]()
    for start in range(0, len(distinct), _BATCH):
        batch = distinct[start : start + _BATCH]
        statement = sa.text("SELECT " + ", ".join(weight.format(number) for number in range(len(batch))))
        row = connection.execute(statement, {f"t{number}": text for number, text in enumerate(batch)}).one()
        keys |= dict(zip(batch, row, strict=True))
    return {text: _strip_padding(keys[text] or "", keys[" "]) for text in texts}


def _strip_padding(key: str, space: str) -> str:
    while space and key.endswith(space):
        key = key.removesuffix(space)
    return key
