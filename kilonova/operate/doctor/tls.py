"""Tells a fault of TLS from other reasons why a service does not answer, and names the option that corrects it."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from kilonova.conf.services import connection_options
from kilonova.operate.doctor.report import Caution, Problem

_CAUSE = re.compile(r"\[(?:Errno -?\d+|SSL: \w+)\] (.+?)(?: \(_ssl\.c:\d+\)|[\"']\)|$)")
_WITHOUT_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")


def check_files(conf: Any, group: str) -> None:
    """Raise Problem if a file in the TLS options of a group cannot be read."""
    options = connection_options(conf, group)
    for name in ("cafile", "certfile", "keyfile"):
        try:
            if options[name]:
                Path(options[name]).read_bytes()
        except OSError as error:
            raise Problem(f"{options[name]} cannot be read: {error.strerror}.", f"[{group}] {name}") from error


def no_answer(url: str, reason: str, group: str, address_option: str) -> Problem:
    """Return the problem for a request that got no response. reason: the text of the transport's error."""
    cause = _CAUSE.search(reason)
    details = f"{url} does not answer: {(cause[1] if cause else reason).rstrip('.')}."
    if "CERTIFICATE_REQUIRED" in reason:
        return Problem(details, f"[{group}] certfile and keyfile")
    if "SSLError" in reason and "mismatch" not in reason and not any(code in reason for code in _WITHOUT_TLS):
        return Problem(details, f"[{group}] cafile")
    return Problem(details, address_option)


def describe(conf: Any, group: str, url: str) -> str:
    """How the connection to a URL that has answered is protected. Raises Caution if TLS is not verified."""
    if not url.startswith("https:"):
        return "without TLS"
    if connection_options(conf, group).insecure:
        raise Caution(f"The certificate of {url} is not verified.", f"[{group}] insecure")
    return "with verified TLS"
