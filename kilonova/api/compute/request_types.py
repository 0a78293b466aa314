"""Type aliases for the requests that Compute API handlers receive.

If a handler acts on an object, the request's `target` is that object. The `target=` function of the handler's `Op`
looks it up.
"""

from __future__ import annotations

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.lookup import FoundServer
from kilonova.http.operation import Op, Request

ComputeRequest = Request[ApiContext, object]
"""A request for a function that does not read `target`."""
ServerRequest = Request[ApiContext, FoundServer]
ServerOp = Op[ApiContext, FoundServer]
