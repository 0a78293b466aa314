"""Injected API faults: error responses in the format of the operation's service, and delayed responses."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping
from difflib import get_close_matches
from typing import Any, Final

from kilonova.core.errors import Invalid
from kilonova.http.call_capture import is_own_read_request
from kilonova.http.client_address import IN_PROCESS
from kilonova.http.delayed_response import DELAY_KEY, ResponseDelay
from kilonova.http.error_format import ErrorResponse, build_authenticate_header
from kilonova.http.middleware import WsgiApp
from kilonova.http.operation import INTERCEPT, OPERATION, SERVICE, AnyOp, AnyRequest
from kilonova.lab.faults.active_faults import ActiveFaults
from kilonova.lab.faults.kinds import API_DELAY, API_ERROR, SERVICES

Operations = Mapping[str, Iterable[AnyOp]]
"""The declared API operations of each service in SERVICES."""

_PREFIX: Final = re.compile(r"^(/\w+)?/v[\d.]+(/\{_?project\w*\})?(?=/)")
_VARIABLE: Final = re.compile(r"\{\w*\}")


class OperationUnknown(Invalid):
    code, message = "operation_unknown", 'There is no operation "{operation}" in {where}. The closest are: {closest}.'


def normalize_operation(operation: str) -> str:
    """Normalize `METHOD path [action]`: drop the path's version prefix and write each variable as `{id}`."""
    method, _, rest = " ".join(operation.split()).partition(" ")
    return f"{method.upper()} {_VARIABLE.sub('{id}', _PREFIX.sub('', rest))}"


def find_service(operations: Operations, operation: str | None, service: str | None) -> str:
    """Return the name of the service that has the API operation named in an injected fault.

    service: the service to check; if not given, the first service with that operation is used.

    Raises OperationUnknown if the operation is not found.
    """
    candidates = (service,) if service else SERVICES
    if operation is None:
        return candidates[0]
    known: dict[str, str] = {}
    for name in candidates:
        for op in operations[name]:
            for spelling in (f"{op.method} {op.path}", f"{op.method} {op.path} {op.action or ''}"):
                known.setdefault(spelling.strip(), name)
                known.setdefault(normalize_operation(spelling), name)
    owner = known.get(operation) or known.get(
        normalize_operation(operation)
    )  # `GET /v2/images` is not Compute's `GET /images`
    if owner is None:
        closest = ", ".join(get_close_matches(normalize_operation(operation), known, cutoff=0))
        raise OperationUnknown(operation=operation, where=service or "any service", closest=closest)
    return owner


def add_fault_injection(app: WsgiApp, faults: ActiveFaults) -> WsgiApp:
    """Wrap a cloud's WSGI application so that active faults make operations fail or respond late."""

    def call(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if not faults.all:
            return app(environ, start_response)
        environ[INTERCEPT] = lambda request: _build_error_response(faults, request)
        response = app(environ, start_response)
        if OPERATION in environ and IN_PROCESS not in environ and not is_own_read_request(environ):
            fault = faults.trigger(API_DELAY, _build_event(environ))
            if fault is not None:
                environ[DELAY_KEY] = ResponseDelay(fault.parameters["seconds"], lambda: fault.removed)
        return response

    return call


def _build_error_response(faults: ActiveFaults, request: AnyRequest) -> ErrorResponse | None:
    environ, service = request.environ, request.app.service
    fault = None if is_own_read_request(environ) else faults.trigger(API_ERROR, _build_event(environ))
    if fault is None:
        return None
    request.add_log_fields(fault=fault.id)
    text = f"This error was injected through the lab API (fault {fault.id})."
    status, headers, body = service.error_format.format_fault(fault.parameters["status"], text, environ, None)
    if status in (429, 503):
        headers += (("Retry-After", str(fault.parameters["retry_after"])),)
    if status == 401:
        headers += (build_authenticate_header(service.auth_uri),)
    return status, headers, body


def _build_event(environ: Mapping[str, Any]) -> dict[str, Collection[str]]:
    operation = normalize_operation(environ[OPERATION])
    without_action = " ".join(operation.split()[:2])
    callers = "services" if IN_PROCESS in environ else "clients"
    return {"service": (environ[SERVICE],), "operation": (operation, without_action), "callers": (callers,)}
