"""Named string formats for JSON schemas, such as `name`, `uuid` and `ipv4`.

They are functions rather than patterns, because the two JSON schema validators interpret patterns differently.
"""

from __future__ import annotations

import base64
import binascii
import ipaddress
import re
import unicodedata
from collections.abc import Callable

from kilonova.core import clock, ids
from kilonova.core.regex import is_regex

_FQDN = re.compile(r"\A[a-zA-Z0-9-._]+\Z")
_HOSTNAME = re.compile(r"\A[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?\Z")
_DEVICE = re.compile(r"\A/dev/x{0,1}[a-z]{0,1}d{0,1}[a-zA-Z]+[0-9]*\Z")
_INTEGER = re.compile(r"\A-?[0-9]+\Z", re.ASCII)


def _is_printable_char(char: str) -> bool:
    category = unicodedata.category(char)
    return category[0] not in "CZ" or char == " " or category == "Zs"


def is_printable(text: str) -> bool:
    """Return whether the text contains only printable characters and spaces."""
    return text.isprintable() or all(_is_printable_char(char) for char in text)


def is_valid_name(text: str) -> bool:
    """Return whether the text is printable, not empty, and has no leading or trailing whitespace."""
    return bool(text) and text == text.strip() and is_printable(text)


def is_az_name(text: str) -> bool:
    """Return whether the text is a valid availability zone name: a valid name without a colon."""
    return is_valid_name(text) and ":" not in text


def is_tag(text: str) -> bool:
    """Return whether the text is a valid tag: it contains no comma and no slash."""
    return "," not in text and "/" not in text


def build_ip_validator(version: int | None) -> Callable[[str], bool]:
    """Return a validator for IP addresses of version 4, 6 or either (None). It rejects zone ids like `%eth0`."""

    def check(text: str) -> bool:
        if "%" in text:
            return False
        try:
            address = ipaddress.ip_address(text)
        except ValueError:
            return False
        return version is None or address.version == version

    return check


def is_base64(text: str) -> bool:
    """Return whether the text decodes as base64, line breaks allowed."""
    try:
        base64.b64decode("".join(text.split()), validate=True)
    except (ValueError, binascii.Error):
        return False
    return text.isascii()  # `split` also drops Unicode's spaces, which fail when the text is decoded for the guest


def is_date_time(text: str) -> bool:
    """Return whether the text is an ISO 8601 timestamp."""
    try:
        clock.from_iso(text)
    except ValueError:
        return False
    return True


def build_integer_validator(low: int | None, high: int | None) -> Callable[[str], bool]:
    """Return a validator for strings that hold a decimal integer within the given bounds."""

    def check(text: str) -> bool:
        if not _INTEGER.match(text) or len(text) > 40:
            return False
        number = int(text)
        return (low is None or number >= low) and (high is None or number <= high)

    return check


FORMATS: dict[str, Callable[[str], bool]] = {
    "name": is_valid_name,
    "unstripped_name": is_valid_name,
    "az_name": is_az_name,
    "printable": is_printable,
    "fqdn": lambda text: bool(_FQDN.match(text)),
    "hostname": lambda text: bool(_HOSTNAME.match(text)),
    "uuid": ids.is_uuid_like,
    "ip": build_ip_validator(None),
    "ipv4": build_ip_validator(4),
    "ipv6": build_ip_validator(6),
    "base64": is_base64,
    "tag": is_tag,
    "device": lambda text: bool(_DEVICE.match(text)),
    "date-time": is_date_time,
    "regex": is_regex,
}


_NAME_HINT = "It must not be blank, begin or end with white space, or hold characters that cannot be printed."
_ERROR_TEXTS = {
    "name": _NAME_HINT,
    "unstripped_name": _NAME_HINT,
    "az_name": "It must not be blank, begin or end with white space, or hold ':' or characters that cannot be printed.",
    "printable": "It may hold only characters that can be printed.",
    "fqdn": "It may hold only letters, digits, '-', '.' and '_'.",
    "hostname": "It may hold only letters, digits and '-', and must begin and end with a letter or digit.",
    "uuid": "It is not a UUID.",
    "ip": "It is not an IPv4 or IPv6 address.",
    "ipv4": "It is not an IPv4 address.",
    "ipv6": "It is not an IPv6 address.",
    "base64": "It is not base64.",
    "tag": "It may hold neither ',' nor '/'.",
    "device": "It is not a device path like /dev/vdb.",
    "date-time": "It is not a time in ISO 8601 form.",
    "regex": "It is not a regular expression in Python's syntax.",
}


def get_error_text(format_name: str) -> str:
    """Return the error text for a string that does not match the named format."""
    if format_name.startswith("integer:"):
        low, _, high = format_name[8:].partition("|")
        bounds = " and ".join([f"at least {low}"] * bool(low) + [f"at most {high}"] * bool(high))
        return "It is not an integer" + (f" of {bounds}." if bounds else ".")
    return _ERROR_TEXTS[format_name]


def register(format_name: str, check: Callable[[str], bool], error_text: str) -> None:
    """Register a resource-specific string format. Call this before its operations are compiled.

    error_text: the explanation for users whose value does not match.
    Raises ValueError if the name is taken, because all services of a process share the formats.
    """
    if format_name in FORMATS:
        raise ValueError(f"There is a string format {format_name} already.")
    FORMATS[format_name], _ERROR_TEXTS[format_name] = check, error_text


def get_validator(format_name: str) -> Callable[[str], bool]:
    """Return the validator of a named format. Validators for `integer:low|high` are built on demand."""
    if format_name.startswith("integer:"):
        low, _, high = format_name[8:].partition("|")
        return build_integer_validator(int(low) if low else None, int(high) if high else None)
    return FORMATS[format_name]
