"""Conversion of exceptions to responses: the declared status for domain errors, and a generic 500 for bugs."""

from __future__ import annotations

import logging

from kilonova.core.errors import Invalid, KilonovaError, TryAgain, Unavailable
from kilonova.core.owners import NotOwned
from kilonova.http import database_unavailable
from kilonova.http.error_format import ErrorResponse, build_authenticate_header
from kilonova.http.operation import AnyRequest
from kilonova.http.versions import VersionUnsupported
from kilonova.sql.error_kinds import is_value_refused

LOG = logging.getLogger(__name__)


class ServerFault(KilonovaError):
    """An unexpected exception in the service. Clients see only the name of its class."""

    status, code = 500, "internal"
    message = (
        "Unexpected API Error. Please report this with the request id to the administrator of the cloud."
        "\n<class '{name}'>"
    )


class ValueUnstorable(Invalid):
    """The database refused a value that passed validation."""

    code, message = "value_unstorable", "A value in the request is too long or too large to be stored."


def handle_domain_error(request: AnyRequest, error: KilonovaError) -> ErrorResponse:
    """Return the response to a domain error. An undeclared status becomes a 500, except after an outage."""
    operation = _describe_operation(request)
    if isinstance(error, TryAgain) and (retry_error := database_unavailable.to_retry_error(error, operation)):
        return _format_try_again(request, retry_error)
    status = next((code for kind, code in request.op.faults.items() if isinstance(error, kind)), error.status)
    if isinstance(error, Unavailable) and error.is_outage and status == 503:
        LOG.error("%s failed: %s", operation, error.text)
        return _format_try_again(request, error)
    if status not in request.compiled.statuses and not isinstance(error, VersionUnsupported | NotOwned):
        if not isinstance(error, Unavailable):
            text = "%s returned status %s, which its Op does not declare: %s"
            LOG.error(text, operation, status, error.text, exc_info=error)
            return _format_server_fault(request, error)
        status = 500  # most operations of Compute declare no 503; the message still says which service is missing
    if status >= 500 and status != 501:  # 501 is no failure: a driver or release lacks the feature
        LOG.error("%s failed: %s", operation, error.text)
    status, headers, body = _format_error(request, error, status)
    if status == 401:
        headers = (*headers, build_authenticate_header(request.app.service.auth_uri))
    if error.retry_after is not None:
        headers = (*headers, ("Retry-After", str(error.retry_after)))
    return status, headers, body


def handle_unexpected_error(request: AnyRequest, error: Exception) -> ErrorResponse:
    """Return the response to an unexpected exception: 503 if it is transient, 400 for a refused value, else 500."""
    if is_value_refused(error):
        LOG.warning("The database refused a value that passed the validation of %s", _describe_operation(request))
        return _format_error(request, ValueUnstorable(), 400)
    retry_error = database_unavailable.to_retry_error(error, _describe_operation(request))
    if retry_error is not None:
        return _format_try_again(request, retry_error)
    LOG.exception("Unexpected exception in %s", _describe_operation(request))
    return _format_server_fault(request, error)


def _describe_operation(request: AnyRequest) -> str:
    return f"{request.op.method} {request.op.path}"


def _format_error(request: AnyRequest, error: KilonovaError, status: int) -> ErrorResponse:
    return request.app.service.error_format.format_fault(status, error.text, request.environ, error)


def _format_try_again(request: AnyRequest, error: Unavailable) -> ErrorResponse:
    status, headers, body = _format_error(request, error, error.status)
    return status, (*headers, *database_unavailable.RETRY_AFTER), body


def _format_server_fault(request: AnyRequest, error: Exception) -> ErrorResponse:
    return _format_error(request, ServerFault(name=type(error).__name__), 500)
