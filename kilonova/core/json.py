"""Reads and writes JSON with msgspec."""

from __future__ import annotations

import json
from typing import Any, Final

import msgspec

_DIGITS_TO_ZEROS: Final = bytes.maketrans(b"123456789", b"000000000")
_LONG_NUMBER: Final = b"0" * 19  # an integer with fewer digits fits into 64 bits


def _to_builtin(value: Any) -> str | int:
    """Convert instances of subclasses of str and int, which msgspec does not encode. Raises TypeError for others."""
    if isinstance(value, str):
        return str.__str__(value)
    if isinstance(value, int):
        return int(value)
    raise TypeError(f"Type is not JSON serializable: {type(value).__name__}")


_encode: Final = msgspec.json.Encoder(enc_hook=_to_builtin).encode
_decode: Final = msgspec.json.Decoder().decode


def dumps(value: Any) -> bytes:
    """Return the value as JSON in UTF-8. NaN and infinities become null, and numeric keys become strings.

    Raises TypeError for an unsupported type, a lone surrogate, and a value that contains itself.
    """
    try:
        return _encode(value)
    except (UnicodeEncodeError, RecursionError) as error:
        raise TypeError(f"The value is not JSON serializable: {error}") from error


def dump_str(value: Any) -> str:
    """Return the value as a JSON string, for text columns and logs. Raises TypeError if it is not serializable."""
    return dumps(value).decode()


def loads(data: bytes | str) -> Any:
    """Parse a JSON text. Integers beyond 64 bits become floats, so that no schema accepts them as integers.

    Raises ValueError for anything that is not strict JSON, or is nested too deeply for the stack.
    """
    try:
        encoded = data.encode() if isinstance(data, str) else data
        value = _decode(encoded)
        if _LONG_NUMBER in bytes(encoded).translate(_DIGITS_TO_ZEROS):  # several times faster than a pattern
            return json.loads(bytes(encoded), parse_int=_parse_integer)
    except (msgspec.DecodeError, RecursionError, OverflowError, TypeError) as error:
        raise ValueError(str(error)) from error
    return value


def _parse_integer(text: str) -> int | float:
    number = int(text)
    return number if -(2**63) <= number < 2**64 else float(number)
