"""The tracer of `core.tracing` on OpenTelemetry's SDK, which sends spans with OTLP over HTTP."""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping
from contextlib import suppress
from importlib.metadata import entry_points
from typing import Final

from opentelemetry import trace
from opentelemetry.context import Context
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from kilonova import __version__
from kilonova.core.concurrency import threads

Attributes = Mapping[str, str | int]

_CLOSE_TIMEOUT: Final = 5.0  # seconds
_PROPAGATOR: Final = TraceContextTextMapPropagator()
_ONLY_VALUES: Final = {
    ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"): "http/protobuf",
    ("OTEL_TRACES_EXPORTER",): "otlp",
}
"""The one supported value of some settings, by their variables in order of precedence."""


class SdkRecording:
    """A span of the SDK."""

    def __init__(self, span: trace.Span) -> None:
        self._span, ids = span, span.get_span_context()
        self.traceparent = f"00-{ids.trace_id:032x}-{ids.span_id:016x}-{ids.trace_flags:02x}" if ids.is_valid else None

    def update(self, name: str | None, attributes: Attributes) -> None:
        self._span.set_attributes(attributes)
        if name is not None:
            self._span.update_name(name)

    def fail(self, error_type: str) -> None:
        self._span.set_attribute("error.type", error_type)
        self._span.set_status(trace.StatusCode.ERROR)

    def end(self) -> None:
        self._span.end()


class SdkTracer:
    """A tracer with a provider of its own. OpenTelemetry's global provider is left to other libraries."""

    def __init__(self, provider: TracerProvider) -> None:
        self._provider, self._tracer = provider, provider.get_tracer("kilonova", __version__)

    def start(self, name: str, kind: str, parent: str | None, attributes: Attributes) -> SdkRecording:
        context = _PROPAGATOR.extract({"traceparent": parent}, Context()) if parent else Context()
        return SdkRecording(self._tracer.start_span(name, context, trace.SpanKind[kind], attributes))

    def close(self) -> None:
        """Send the remaining spans. The SDK alone would wait 30 seconds for an unreachable collector."""
        try:
            threads.start("tracing-close", self._provider.shutdown).join(_CLOSE_TIMEOUT)
        except RuntimeError:  # some versions of Python start no threads at exit
            self._provider.shutdown()


def _check_sampler() -> None:
    """Raise ValueError for a sampler or a ratio that the SDK would replace with sampling everything."""
    name = os.environ.get("OTEL_TRACES_SAMPLER", "").strip().lower() or "parentbased_always_on"
    known = name.removeprefix("parentbased_") in ("always_on", "always_off", "traceidratio")
    if not known and name not in entry_points(group="opentelemetry_traces_sampler").names:
        raise ValueError(f"OTEL_TRACES_SAMPLER names no sampler: {name!r}")
    if name.endswith("traceidratio"):
        with suppress(ValueError):
            if 0 <= float(os.environ.get("OTEL_TRACES_SAMPLER_ARG") or 1) <= 1:
                return
        raise ValueError("OTEL_TRACES_SAMPLER_ARG must be a number from 0 to 1")


def _check_collector() -> None:
    """Raise ValueError for an endpoint or a file with which every export would fail."""
    for prefix in ("OTEL_EXPORTER_OTLP_", "OTEL_EXPORTER_OTLP_TRACES_"):
        if (url := os.environ.get(f"{prefix}ENDPOINT")) and not url.lower().startswith(("http://", "https://")):
            raise ValueError(f"{prefix}ENDPOINT must begin with http:// or https://")
        for name in (f"{prefix}CERTIFICATE", f"{prefix}CLIENT_CERTIFICATE", f"{prefix}CLIENT_KEY"):
            if (path := os.environ.get(name)) and not os.access(path, os.R_OK):
                raise ValueError(f"{name} names a file that cannot be read")


def create_tracer(service: str) -> SdkTracer:
    """Create a tracer from the OTEL_* variables. Raises ValueError if one is invalid or unsupported.

    service: the name of the service, unless a variable sets it.
    """
    for names, only in _ONLY_VALUES.items():
        name = next((name for name in names if os.environ.get(name)), None)
        if name is not None and os.environ[name].strip() != only:
            raise ValueError(f"{name} must be {only}")
    _check_sampler()
    _check_collector()
    resource = Resource.create()
    defaults = {"service.name": service, "service.version": __version__, "host.name": socket.gethostname()}
    configured = dict(resource.attributes)
    if str(configured.get("service.name")).startswith("unknown_service"):
        del configured["service.name"]
    resource = Resource({**defaults, "process.pid": os.getpid(), **configured})
    provider = TracerProvider(resource=resource, shutdown_on_exit=False)
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    return SdkTracer(provider)
