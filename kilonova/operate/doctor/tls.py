"""Diagnoses TLS errors in connections to other services, and names the option that fixes each."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from kilonova.conf.groups.service_clients import get_connection_options
from kilonova.operate.doctor.report import CheckFailed, CheckWarning

_CAUSE = re.compile(r"\[(?:Errno -?\d+|SSL: \w+)\] (.+?)(?: \(_ssl\.c:\d+\)|[\"']\)|$)")
_WITHOUT_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")


def check_files(conf: Any, group: str) -> None:
    """Raise CheckFailed if a CA, certificate or key file of an option group cannot be read."""
    options = get_connection_options(conf, group)
    for name in ("cafile", "certfile", "keyfile"):
        try:
            if options[name]:
                Path(options[name]).read_bytes()
        except OSError as error:
            raise CheckFailed(f"{options[name]} cannot be read: {error.strerror}.", f"[{group}] {name}") from error


def build_connection_error(url: str, reason: str, group: str, address_option: str) -> CheckFailed:
    """Build the CheckFailed for a request that got no response, naming the TLS or address option to fix.

    reason: the text of the transport error.
    """
    cause = _CAUSE.search(reason)
    details = f"{url} does not answer: {(cause[1] if cause else reason).rstrip('.')}."
    if "CERTIFICATE_REQUIRED" in reason:
        return CheckFailed(details, f"[{group}] certfile and keyfile")
    if "SSLError" in reason and "mismatch" not in reason and not any(code in reason for code in _WITHOUT_TLS):
        return CheckFailed(details, f"[{group}] cafile")
    return CheckFailed(details, address_option)


def describe(conf: Any, group: str, url: str) -> str:
    """Return "with verified TLS" or "without TLS" for a URL. Raises CheckWarning if TLS is not verified."""
    if not url.startswith("https:"):
        return "without TLS"
    if get_connection_options(conf, group).insecure:
        raise CheckWarning(f"The certificate of {url} is not verified.", f"[{group}] insecure")
    return "with verified TLS"
