"""Transport-independent handling of one RPC message: decode it, run its handler, and encode the reply."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from kilonova.bus import codec
from kilonova.bus.calls import CALLS
from kilonova.bus.interface import Handler, NoConsumer
from kilonova.bus.rpc_method import Call
from kilonova.core import log, tracing
from kilonova.core.context import Context, from_message, preserved, service_context
from kilonova.core.errors import KilonovaError
from kilonova.sql.transient_errors import to_try_again

LOG = logging.getLogger(__name__)


def check_handlers(topic: str, handlers: Mapping[str, Handler]) -> dict[str, Handler]:
    """Return a copy of the handlers. Raises ValueError if a name is not an RPC method of the topic."""
    for name in handlers:
        if name not in CALLS or CALLS[name].topic != topic:
            raise ValueError(f"{name} is no row of topic {topic}")
    return dict(handlers)


def start_rpc_span(row: Call[Any, Any], ctx: Context | None, kind: tracing.Kind) -> tracing.Span:
    """Start the span of sending or handling a message, if its request is traced."""
    if ctx is None or not tracing.is_enabled():
        return tracing.NO_SPAN
    attributes = {"rpc.system": "kilonova", "rpc.service": row.topic, "rpc.method": row.name}
    return tracing.start_span(f"{row.topic}/{row.name}", ctx.traceparent, attributes, kind)


def handle_message(topic: str, handlers: Mapping[str, Handler], data: bytes) -> bytes:
    """Decode an RPC request, run its handler, and return the encoded reply or error. Never raises Exception.

    The thread's request context is restored afterwards. The handler's log lines are attributed to the service that the
    topic is named after.
    """
    name = "?"
    before = log.enter(topic)
    with preserved():
        try:
            row, request, context = codec.decode_request(data)
            name = row.name
            handler = handlers.get(name)
            if handler is None:
                raise NoConsumer.for_missing_handler(topic, name)
            ctx = service_context() if context is None else from_message(context)
            with start_rpc_span(row, ctx, "SERVER" if row.kind == "call" else "CONSUMER"):
                ctx.traceparent = tracing.get_traceparent(ctx.traceparent)  # for work that outlives the handler
                return codec.encode_reply(row, handler(ctx, request))
        except KilonovaError as error:
            LOG.debug("%s answered %s: %s", name, error.code, error)
            return codec.encode_fault(error)
        except Exception as error:
            retry_error = to_try_again(error)
            LOG.error("handler of %s failed: %s", name, error, exc_info=None if retry_error else error)
            return codec.encode_fault(retry_error or error)
        finally:
            log.leave(before)
