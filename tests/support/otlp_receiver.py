"""A receiver of traces in OTLP over HTTP, in the place of an OpenTelemetry collector."""

import threading
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest


@dataclass(frozen=True)
class ReceivedSpan:
    service: str
    pid: int
    name: str
    trace: str
    id: str
    parent: str
    attributes: dict


@dataclass
class Receiver:
    """The spans received so far, and the raw bodies that carried them."""

    url: str = ""
    spans: list[ReceivedSpan] = field(default_factory=list)
    bodies: list[bytes] = field(default_factory=list)

    def find(self, trace, name=""):
        """Return the spans of a trace whose names start with `name`."""
        return [span for span in self.spans if span.trace == trace and span.name.startswith(name)]

    def list_ancestors(self, span):
        """Return the received spans above a span, its parent first."""
        parent = next((other for other in self.find(span.trace) if other.id == span.parent), None)
        return [] if parent is None else [parent, *self.list_ancestors(parent)]

    def add(self, body):
        self.bodies.append(body)
        for batch in ExportTraceServiceRequest.FromString(body).resource_spans:
            resource = _to_dict(batch.resource.attributes)
            source = resource["service.name"], resource["process.pid"]
            for span in (span for scope in batch.scope_spans for span in scope.spans):
                ids = span.trace_id.hex(), span.span_id.hex(), span.parent_span_id.hex()
                self.spans.append(ReceivedSpan(*source, span.name, *ids, _to_dict(span.attributes)))


def _to_dict(attributes):
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value")) for pair in attributes}


@contextmanager
def receive_traces():
    """Run a receiver on a free loopback port."""
    receiver = Receiver()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            assert self.path == "/v1/traces"
            receiver.add(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        receiver.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield receiver
        finally:
            server.shutdown()
