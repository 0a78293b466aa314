"""A JSON client for other OpenStack services: endpoints, tokens, microversions, request ids and errors.

A client has a `Transport` (a socket, or a WSGI application in this process) and a `TokenSource`, and does not know
which program serves it. Calls are on hot paths, so this module does not use the requests library.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import field
from typing import Any, Protocol, Self
from urllib.parse import urlencode, urljoin

from kilonova.core import context, json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Forbidden, Invalid, KilonovaError, NotFound, OverQuota, TryAgain, Unavailable
from kilonova.core.escaping import to_header_value, to_url_segment

Doc = dict[str, Any]
Body = bytes | Iterable[bytes] | None
Errors = Mapping[Any, type[KilonovaError]]  # keys: a status, or (status, type in the error body)

CONCURRENT_UPDATE = "placement.concurrent_update"


class RemoteUnavailable(Unavailable):
    code, message = "remote_unavailable", "The {service} service does not answer: {reason}"
    is_outage = True


class RemoteBusy(RemoteUnavailable, TryAgain):
    """The service responded with 503 and a Retry-After header."""

    code, message = "remote_busy", "The {service} service cannot do this at the moment: {reason}"


class RemoteUnauthorized(RemoteUnavailable):
    """Another OpenStack service responded with 401.

    It rejected the user's token, the service user's token, or the `X-Service-Token`.
    """

    code, message = "remote_unauthorized", "The {service} service does not accept the token: {reason}"
    is_outage = False


class RemoteInvalid(Invalid):
    code, message = "remote_invalid", "The {service} service refused the request: {reason}"


class RemoteForbidden(Forbidden):
    code, message = "remote_forbidden", "The {service} service does not allow this: {reason}"


class RemoteNotFound(NotFound):
    code, message = "remote_not_found", "The {service} service does not know it: {reason}"


class RemoteConflict(Conflict):
    code, message = "remote_conflict", "The {service} service reports a conflict: {reason}"


class QuotaExceeded(OverQuota):
    code, message = "remote_over_quota", "A quota of the {service} service is exceeded: {reason}"


class EndpointNotFound(Unavailable):
    code, message = "endpoint_not_found", "There is no endpoint of the {service} service in the catalog."


class TransportError(Exception):
    """A transport received no response; the message says why. `RestClient` converts it to RemoteUnavailable."""


class Transport(Protocol):
    """The interface for sending one HTTP request. Response header names are in lower case.

    Its methods raise TransportError if there is no response, and RuntimeError if this thread has an open database
    transaction.
    """

    def send(self, method: str, url: str, headers: Mapping[str, str], body: Body) -> tuple[int, dict[str, str], bytes]:
        """Send a request and read the whole response: status, headers, body."""
        ...

    def open(
        self, method: str, url: str, headers: Mapping[str, str], body: Body
    ) -> tuple[int, dict[str, str], Iterator[bytes]]:
        """Send a request; the body of the response is an iterator, which the caller must exhaust or close."""
        ...


class TokenSource(Protocol):
    """A source of authentication headers for requests."""

    def headers(self) -> Mapping[str, str]:
        """Return the header `X-Auth-Token`, and `X-Service-Token` if there is a service token."""
        ...

    def renew(self, stale: Mapping[str, str]) -> bool:
        """Renew rejected credentials. stale: the rejected headers. Returns whether to retry the request."""
        ...


@dataclass(frozen=True, slots=True)
class FixedToken:
    """A user's token, which cannot be renewed."""

    token: str = field(repr=False)

    def headers(self) -> Mapping[str, str]:
        return {"X-Auth-Token": self.token}

    def renew(self, stale: Mapping[str, str]) -> bool:
        return False


@dataclass(frozen=True, slots=True)
class WithServiceToken:
    """A token source that sends a service token along with the caller's token.

    The service token proves that the call comes from Compute, and keeps an expired user token valid.
    """

    caller: TokenSource
    service: TokenSource

    def headers(self) -> Mapping[str, str]:
        return {**self.caller.headers(), "X-Service-Token": self.service.headers()["X-Auth-Token"]}

    def renew(self, stale: Mapping[str, str]) -> bool:
        """Renew both tokens, because a 401 does not say which was rejected. Returns whether to retry."""
        renewed = self.caller.renew(stale)
        return self.service.renew({"X-Auth-Token": stale["X-Service-Token"]}) or renewed


@dataclass(frozen=True, slots=True)
class Response:
    """An HTTP response of any status. Names of headers are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    def json(self) -> Any:
        """Return the decoded body; None if it is empty or not JSON."""
        if not self.body:
            return None
        try:
            return json.loads(self.body)
        except ValueError:
            return None


class RestClient:
    """A REST client for one OpenStack service at one endpoint.

    endpoint: a URL, or a function that returns it and is called for each request.
    microversion: the service's name in the `OpenStack-API-Version` header.
    service_tokens: sent as `X-Service-Token` with every request.
    """

    def __init__(
        self,
        service: str,
        endpoint: str | Callable[[], str],
        transport: Transport,
        tokens: TokenSource,
        *,
        microversion: str | None = None,
        service_tokens: TokenSource | None = None,
    ) -> None:
        self.service = service
        self._endpoint = endpoint
        self._transport = transport
        self._tokens = tokens if service_tokens is None else WithServiceToken(tokens, service_tokens)
        self._microversion = microversion or service
        self._service_tokens = service_tokens

    def as_user(self, ctx: context.Context | None) -> Self:
        """Return a client that uses the user's own token, or this client if the context has none (as in RPC calls)."""
        if ctx is None or not ctx.auth_token:
            return self
        return self.as_caller(FixedToken(ctx.auth_token))

    def as_caller(self, tokens: TokenSource) -> Self:
        """Return a client that sends the tokens of another caller, with the same service token."""
        return type(self)(
            self.service,
            self._endpoint,
            self._transport,
            tokens,
            microversion=self._microversion,
            service_tokens=self._service_tokens,
        )

    def with_token(self, token: str) -> Self:
        """Return a client that sends only this token, without a service token."""
        return type(self)(
            self.service, self._endpoint, self._transport, FixedToken(token), microversion=self._microversion
        )

    def without_service_token(self) -> Self:
        """Return a client that sends only the caller's token, without a service token."""
        own = self._tokens.caller if isinstance(self._tokens, WithServiceToken) else self._tokens
        return type(self)(self.service, self._endpoint, self._transport, own, microversion=self._microversion)

    def get_token(self) -> str:
        """Return the caller's token."""
        return self._tokens.headers()["X-Auth-Token"]

    def url(self, path: str) -> str:
        """Return the full URL for a path, which must begin with a slash."""
        endpoint = self._endpoint if isinstance(self._endpoint, str) else self._endpoint()
        return endpoint.rstrip("/") + path

    def _build_headers(self, tokens: Mapping[str, str], version: str | None, extra: Mapping[str, str] | None) -> Doc:
        headers: Doc = {"Accept": "application/json", **tokens}
        if version is not None:
            headers["OpenStack-API-Version"] = f"{self._microversion} {version}"
        ctx = context.current()
        if ctx is not None:
            headers["X-OpenStack-Request-ID"] = ctx.global_request_id or ctx.request_id
        if extra:
            headers.update({name: to_header_value(value) for name, value in extra.items()})
        return headers

    def request(
        self,
        method: str,
        path: str,
        *,
        json: Any = None,
        data: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        version: str | None = None,
    ) -> Response:
        """Send an HTTP request and return the response, even one with an error status.

        json: a value to encode as the body.
        data: a raw body.

        After a 401, the token is renewed and the request is repeated once. Raises RemoteBusy for a 503 with a
        Retry-After header. Raises RemoteUnavailable if there is no response, or only a 404 from a proxy.
        """
        body = data
        extra = headers
        if json is not None:
            body = _encode(json)
            extra = {"Content-Type": "application/json", **(headers or {})}
        url = self.url(path)
        tokens = self._tokens.headers()
        try:
            status, response_headers, content = self._transport.send(
                method, url, self._build_headers(tokens, version, extra), body
            )
            if status == 401 and self._tokens.renew(tokens):
                retry_headers = self._build_headers(self._tokens.headers(), version, extra)
                status, response_headers, content = self._transport.send(method, url, retry_headers, body)
        except TransportError as error:
            raise RemoteUnavailable(service=self.service, reason=str(error)) from error
        response = Response(status, response_headers, content)
        if _is_busy(response) or _is_proxy_404(response):
            raise to_exception(self.service, response)
        return response

    def call(
        self,
        method: str,
        path: str,
        *,
        json: Any = None,
        errors: Errors | None = None,
        headers: Mapping[str, str] | None = None,
        version: str | None = None,
        **details: Any,
    ) -> Any:
        """Send a request and return the decoded body. Raises an error for a status of 300 or more.

        errors: the exception classes to raise. A key is a status, or a pair of a status and the error body's type or
            code. Other statuses raise this module's errors.
        details: values for the exception's message.
        """
        return self.expect(self.request(method, path, json=json, headers=headers, version=version), errors, **details)

    def get(self, path: str, **options: Any) -> Doc:
        """Send a GET request and return the decoded body. Takes the options of `call` and raises its errors."""
        body: Doc = self.call("GET", path, **options)
        return body

    def read_readiness(self) -> Any:
        """Return the decoded body of /readyz at the root of a Kilonova service's endpoint. Raises RemoteUnavailable."""
        try:
            return Response(*self._transport.send("GET", urljoin(self.url(""), "readyz"), {}, None)).json()
        except TransportError as error:
            raise RemoteUnavailable(service=self.service, reason=str(error)) from error

    def expect(self, response: Response, errors: Errors | None = None, **details: Any) -> Any:
        """Check a response's status and return its decoded body, or None if empty.

        errors: the exceptions to raise by status, as in `call`.
        """
        if response.status < 300:
            return response.json()
        raise to_exception(self.service, response, errors, **details)

    def stream(
        self, method: str, path: str, body: Body = None, *, headers: Mapping[str, str] | None = None
    ) -> tuple[int, dict[str, str], Iterator[bytes]]:
        """Send a request whose body or response is streamed. It is never retried: a stream can be read only once."""
        sent = self._build_headers(self._tokens.headers(), None, headers)
        try:
            return self._transport.open(method, self.url(path), sent, body)
        except TransportError as error:
            raise RemoteUnavailable(service=self.service, reason=str(error)) from error


_encode = json.dumps

_BY_STATUS: Errors = {
    400: RemoteInvalid,
    401: RemoteUnauthorized,
    403: RemoteForbidden,
    404: RemoteNotFound,
    409: RemoteConflict,
    412: RemoteConflict,
    413: QuotaExceeded,
    422: RemoteInvalid,
    429: QuotaExceeded,
}


def to_exception(service: str, response: Response, errors: Errors | None = None, **details: Any) -> KilonovaError:
    """Return the exception for an HTTP response with a status of 300 or more.

    service: the name of the service that responded.
    errors: exception classes by status, which override this module's defaults. A status without a class gives
        RemoteUnavailable.
    """
    if _is_proxy_404(response):
        return RemoteUnavailable(service=service, reason="HTTP 404 without an error in JSON, probably from a proxy")
    kind, reason = parse_error(response)
    table = errors or {}
    error_class = table.get((response.status, kind)) or table.get(response.status) or _BY_STATUS.get(response.status)
    if error_class is None:
        fallback_class = RemoteBusy if _is_busy(response) else RemoteUnavailable
        return fallback_class(service=service, reason=f"HTTP {response.status} {reason}".strip())
    return error_class(**{"service": service, "reason": reason, **details})


def _is_proxy_404(response: Response) -> bool:
    """Return whether a 404 has no JSON body, and so does not come from the service itself.

    OpenStack services send errors as JSON. Any other 404 does not prove that the resource is missing.
    """
    return response.status == 404 and not isinstance(response.json(), dict)


def _is_busy(response: Response) -> bool:
    return response.status == 503 and "retry-after" in response.headers


def parse_error(response: Response) -> tuple[str, str]:
    """Return (type or code, message) from an OpenStack error response. Missing parts are empty strings."""
    body = response.json()
    if not isinstance(body, dict):
        return "", response.body[:200].decode("utf-8", "replace") if not response.body.lstrip().startswith(b"<") else ""
    if isinstance(text := body.get("error_message"), str):
        return "", _parse_fault_string(text)
    inner = body.get("errors")
    first = inner[0] if isinstance(inner, list) and inner else next(iter(body.values()), None)
    if isinstance(first, dict):
        kind = first.get("type") or first.get("code") or ""
        return str(kind), str(first.get("detail") if "errors" in body else first.get("message") or "")
    return "", str(body.get("message") or first or "")


def _parse_fault_string(text: str) -> str:
    """Return the message in an error of Cyborg or Ironic, which usually is JSON within a JSON string."""
    try:
        return str(json.loads(text)["faultstring"]).partition("\nTraceback")[0]  # users see it in faults
    except (ValueError, KeyError, TypeError):
        return text


def quote_segment(value: object) -> str:
    """Quote an id for use as one segment of a URL path.

    Raises NotFound if the id is empty, only dots, or `detail`: these would address other paths, such as the detailed
    list.
    """
    text = str(value)
    if text.strip(".") in ("", "detail"):
        raise NotFound
    return to_url_segment(text)


def format_query(pairs: Mapping[str, Any]) -> str:
    """Return a query string with its leading `?`, or an empty string if there are no values.

    Lists repeat their key, None is omitted, and booleans are lower case.
    """
    flat: list[tuple[str, str]] = []
    for key, value in pairs.items():
        for item in value if isinstance(value, (list, tuple, set, frozenset)) else (value,):
            if item is not None:
                flat.append((key, str(item).lower() if isinstance(item, bool) else str(item)))
    return "?" + urlencode(flat) if flat else ""
