"""Type aliases for the requests that Compute API handlers receive.

A request's `target` is the object that the handler acts on, such as a server. It is looked up by the `target=` function
in the operation's declaration (`Op`).
"""

from __future__ import annotations

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.lookup import FoundServer
from kilonova.http.operation import Op, Request

ComputeRequest = Request[ApiContext, object]
"""A request for a function that does not read `target`."""
ServerRequest = Request[ApiContext, FoundServer]
ServerOp = Op[ApiContext, FoundServer]
