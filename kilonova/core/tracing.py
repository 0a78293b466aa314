"""Spans for distributed tracing. They do nothing until `setup` enables tracing; only then is OpenTelemetry imported.

A trace starts with an HTTP request. It reaches other threads and processes as a W3C `traceparent`, in an HTTP header
or in the request context, which messages carry and workflows store. Work without a request, such as heartbeats, has no
spans.

Attributes are names that the code declares, ids and numbers. They never hold text of a client or of an error message.
"""

from __future__ import annotations

import atexit
import threading
from collections.abc import Mapping
from typing import Any, Final, Literal, Protocol, Self

from kilonova.core.errors import Invalid, KilonovaError

Kind = Literal["INTERNAL", "SERVER", "CLIENT", "PRODUCER", "CONSUMER"]
Attributes = Mapping[str, str | int]

_TRACE_ID: Final = slice(3, 35)  # within a traceparent


class TracingUnusable(Invalid):
    code, message = "tracing_unusable", "[tracing] enabled is set, but {reason}."


class Recording(Protocol):
    """A span that has started in the tracing library. traceparent: None if the library is disabled."""

    traceparent: str | None

    def update(self, name: str | None, attributes: Attributes) -> None: ...
    def fail(self, error_type: str) -> None: ...
    def end(self) -> None: ...


class Tracer(Protocol):
    """The tracing library. `start` begins a new trace if `parent` is missing or malformed."""

    def start(self, name: str, kind: Kind, parent: str | None, attributes: Attributes) -> Recording: ...
    def close(self) -> None: ...


class _Current(threading.local):
    recording: Recording | None = None


_tracer: Tracer | None = None
_current: Final = _Current()


class Span:
    """A context manager that makes a span the thread's current one, and ends it. An exception marks it as failed."""

    __slots__ = ("_outer", "_recording")

    def __init__(self, recording: Recording | None) -> None:
        self._recording = recording
        self._outer: Recording | None = None

    def __enter__(self) -> Self:
        if self._recording is not None:
            self._outer, _current.recording = _current.recording, self._recording
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if self._recording is not None:
            if error is not None:
                record_error(error)
            _current.recording = self._outer
            self._recording.end()

    def update(self, attributes: Attributes, name: str | None = None) -> None:
        """Add attributes to the span, and rename it if `name` is given."""
        if self._recording is not None:
            self._recording.update(name, attributes)

    def fail(self, error_type: str) -> None:
        """Mark the span as failed. error_type: an error code or an HTTP status."""
        if self._recording is not None:
            self._recording.fail(error_type)


NO_SPAN: Final = Span(None)


def setup(conf: Any, service: str) -> None:
    """Enable tracing in this process if `[tracing] enabled` is set. Raises TracingUnusable."""
    global _tracer
    if not conf.tracing.enabled or _tracer is not None:
        return
    try:
        from kilonova.core.tracing_sdk import create_tracer
    except ModuleNotFoundError as error:
        reason = f"the Python package {error.name} is missing: install Kilonova with the extra `tracing`"
        raise TracingUnusable(reason=reason) from error
    try:
        _tracer = create_tracer(service)
    except ValueError as error:
        raise TracingUnusable(reason=f"an OTEL_* variable cannot be used: {str(error).rstrip('.')}") from error
    atexit.register(shut_down)


def shut_down() -> None:
    """Send the remaining spans, and disable tracing. This also happens when the process exits."""
    global _tracer
    tracer, _tracer = _tracer, None
    if tracer is not None:
        tracer.close()


def is_enabled() -> bool:
    """Return whether this process records spans."""
    return _tracer is not None


def start_request(name: str, parent: str | None, attributes: Attributes) -> Span:
    """Start the span of an incoming HTTP request. parent: its `traceparent` header; without one, a trace begins."""
    tracer = _tracer
    return NO_SPAN if tracer is None else Span(tracer.start(name, "SERVER", parent, attributes))


def start_span(name: str, stored: str | None, attributes: Attributes, kind: Kind = "INTERNAL") -> Span:
    """Start a span below `get_traceparent(stored)`. Outside a trace, nothing is recorded."""
    tracer = _tracer
    if tracer is None or (parent := get_traceparent(stored)) is None:
        return NO_SPAN
    return Span(tracer.start(name, kind, parent, attributes))


def get_traceparent(stored: str | None = None) -> str | None:
    """Return the parent for further work: the thread's current span, or else the one stored in a request context.

    The stored one wins if it is of another trace, because a thread may send the queued messages of other requests.
    """
    recording = _current.recording
    current = None if recording is None else recording.traceparent
    if current is None or (stored is not None and stored[_TRACE_ID] != current[_TRACE_ID]):
        return stored
    return current


def record_error(error: BaseException) -> None:
    """Mark the thread's current span as failed, with the code or the class of an error."""
    if _current.recording is not None:
        _current.recording.fail(error.code if isinstance(error, KilonovaError) else type(error).__name__)
