"""Redaction of fault and failed-event messages for users who are not administrators.

Administrators see the stored message, which may contain host names and the text of an unexpected exception, such as SQL
or a path. Redaction happens on read, so it also covers messages stored by earlier releases.
"""

from __future__ import annotations

import re
from typing import Final

_REDACTIONS: Final = tuple(
    (re.compile(pattern, re.DOTALL), replacement)
    for pattern, replacement in (
        (r"^\w+ on \S+: (no report in)", r"The host has sent \1"),
        (r"(^\w+|\b\w+(?:Error|Exception)): .*", r"\1"),  # only the class of an exception, as in Nova
        (r"( at .*?)? (does not answer|cannot do this at the moment): .*", r" \2."),
        (r"\b(on|to|forbids) host \S+:", r"\1 the host:"),
        (r"^Host \S+ is", "The host is"),
        (r"^(No \w+ answers) at .*", r"\1."),
        (r"\b[\w+]+://[^\s'\"]+", "…"),
    )
)


def redact(message: str) -> str:
    """Return a fault message with host names, URLs and exception details removed."""
    for pattern, replacement in _REDACTIONS:
        message = pattern.sub(replacement, message)
    return message
