"""A filter's verdict on a host: pass, or a reason with numbers, which is formatted only when it is shown."""

from __future__ import annotations

from typing import Any

import msgspec


class Verdict(msgspec.Struct, frozen=True):
    """A filter's result for one host: passed, or rejected with a reason.

    reason: a format string for `numbers`; empty for a host that passes.
    """

    passed: bool
    reason: str = ""
    numbers: tuple[Any, ...] = ()

    def __str__(self) -> str:
        return self.reason.format(*self.numbers) if self.reason else "passes"


PASS = Verdict(True)
UNAVAILABLE = "its compute service "
"""The beginning of each reason that rejects a host for all requests, because it is down or disabled."""


def fail(reason: str, *numbers: Any) -> Verdict:
    """Return a verdict that rejects a host.

    reason: a format string with `{}` for each of `numbers`.
    """
    return Verdict(False, reason, numbers)
