"""Keeps a failure in the check of one resource from hiding the findings about all others."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from kilonova.clients.rest import EndpointNotFound, RemoteUnauthorized, RemoteUnavailable, TransportError
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.core.errors import KilonovaError, TryAgain, Unavailable


def isolate(subject: str, findings: Iterable[Finding]) -> Iterator[Finding]:
    """Yield the findings of a generator. If it fails, yield one without a repair that says so.

    Raises as `report_failure`.
    """
    try:
        yield from findings
    except (KilonovaError, ValueError, LookupError, TypeError) as error:
        yield report_failure(subject, error)


def report_failure(subject: str, error: Exception) -> Finding:
    """Return the finding for a check that has failed. subject: what it checks, such as "Volume ID".

    Raises the error if it concerns a whole service, because each further check would wait for that too.
    """
    if _is_outage(error):
        raise error
    reason = error.text if isinstance(error, KilonovaError) else repr(error)
    return Finding(f"unchecked {subject}", f"{subject} could not be checked: {reason}", None)


def _is_outage(error: Exception) -> bool:
    if isinstance(error, TryAgain | RemoteUnauthorized | EndpointNotFound):
        return True
    if isinstance(error, RemoteUnavailable):  # also for the status 500, which one damaged resource can cause
        return isinstance(error.__cause__, TransportError)
    return isinstance(error, Unavailable)
