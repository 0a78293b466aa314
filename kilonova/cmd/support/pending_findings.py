"""Collects the findings of reconcilers that wait for an operator, within a time limit."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support import api_clients
from kilonova.core.concurrency import runtime
from kilonova.core.errors import KilonovaError
from kilonova.core.escaping import to_url_segment
from kilonova.core.humanize import format_list

if TYPE_CHECKING:
    from kilonova.clients.rest import RestClient

_DRY_RUN: Final = {"reconcile": {"dry_run": True}}


def collect(client: RestClient, timeout: float) -> tuple[list[dict[str, Any]], str | None]:
    """Run each reconciler as a dry run. Return the findings so far, and why others may be missing.

    timeout: seconds for all of them. A call to a conductor that has just died would take much longer to fail.
    """
    findings: list[dict[str, Any]] = []
    errors: dict[str, str] = {}
    cancelled, done = threading.Event(), threading.Event()

    def run() -> None:
        _run_reconcilers(client, findings, errors, cancelled)
        done.set()

    runtime.start("findings", run)
    if not runtime.get().wait(done, min(timeout, threading.TIMEOUT_MAX)):
        cancelled.set()
        return findings[:], f"No conductor has finished within {timeout:g} seconds (--findings-timeout)."
    if names := list(filter(None, errors)):
        return findings, f"These could not finish: {format_list(names)}. {errors[names[0]]}"
    return findings, errors.get("")


def _run_reconcilers(
    client: RestClient, findings: list[dict[str, Any]], errors: dict[str, str], cancelled: threading.Event
) -> None:
    """Add to `findings`, and to `errors` by the reconciler's name; the name is empty if they cannot be listed."""
    try:
        names = [row["name"] for row in api_clients.call(client, "GET", "/reconcilers")["reconcilers"]]
    except KilonovaError as error:
        errors[""] = _get_cause(error)
        return
    for name in names:
        if cancelled.is_set():
            return
        try:
            result = api_clients.call(client, "POST", f"/reconcilers/{to_url_segment(name)}", _DRY_RUN)["reconciled"]
        except KilonovaError as error:
            errors[name] = _get_cause(error)
            continue
        findings += [
            {"reconciler": name, "id": row["id"], "reason": row["reason"], "text": row["text"]}
            for row in result["left"]
            if row.get("reason")
        ]


def _get_cause(error: KilonovaError) -> str:
    """Return an error's text without the name of the scheduler API, which only relays the conductor's errors."""
    return str(error.details.get("reason", error.text))
