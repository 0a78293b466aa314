"""Token authentication: keystonemiddleware validates a token, and the result is cached for up to a minute.

The cache stores the identity headers that keystonemiddleware set, by token and service token. Only a fixed list of
headers is stored, so nothing else leaks from one request to another.

Code that revokes a token in this process calls `Auth.invalidate`. A validation that overlaps with a revocation is not
cached.

This module must not depend on routes or policies.
"""

from __future__ import annotations

import hashlib
import logging
import threading
from collections import OrderedDict
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from datetime import datetime
from typing import Any, Protocol

from kilonova.clients.rest import Transport
from kilonova.core import clock
from kilonova.core.context import Context, preserved
from kilonova.core.data_classes import dataclass
from kilonova.http.database_unavailable import RETRY_AFTER

LOG = logging.getLogger(__name__)

VALIDATION_TIMEOUT = 10.0
"""Seconds to wait for the identity service, unless `http_connect_timeout` is set. The library waits for ever."""
CACHE_SECONDS = 60.0
CACHE_SIZE = 10_000
CACHE_KEY = "kilonova.tokens"  # key in the environment, and the value of keystonemiddleware's option `cache`
SERVICE_KEY = "kilonova.service"  # key in the environment: the name of the service that authenticates the request

_IDENTITY = (
    "DOMAIN_ID", "DOMAIN_NAME", "PROJECT_ID", "PROJECT_NAME", "PROJECT_DOMAIN_ID", "PROJECT_DOMAIN_NAME",
    "USER_ID", "USER_NAME", "USER_DOMAIN_ID", "USER_DOMAIN_NAME", "ROLES",
)  # fmt: skip
IDENTITY_HEADERS: tuple[str, ...] = (
    *(f"HTTP_X_{name}" for name in _IDENTITY),
    *(f"HTTP_X_SERVICE_{name}" for name in _IDENTITY),
    "HTTP_X_IDENTITY_STATUS", "HTTP_X_SERVICE_IDENTITY_STATUS", "HTTP_X_IS_ADMIN_PROJECT",
    "HTTP_OPENSTACK_SYSTEM_SCOPE", "HTTP_X_SERVICE_CATALOG",
    "HTTP_X_ROLE", "HTTP_X_USER", "HTTP_X_TENANT_ID", "HTTP_X_TENANT_NAME", "HTTP_X_TENANT",
)  # fmt: skip


class TokenCache:
    """A bounded, thread-safe cache with keystonemiddleware's interface: `get(key)`, `set(key, value, time=seconds)`.

    The least recently used entry is dropped first.
    """

    def __init__(self, size: int = CACHE_SIZE) -> None:
        self._size = size
        self._lock = threading.Lock()
        self._entries: OrderedDict[Any, tuple[float, Any]] = OrderedDict()

    def get(self, key: Any) -> Any:
        """Return the value, or None if it is missing or has expired."""
        with self._lock:
            row = self._entries.get(key)
            if row is None:
                return None
            if row[0] <= clock.monotonic():
                del self._entries[key]
                return None
            self._entries.move_to_end(key)
            return row[1]

    def set(self, key: Any, value: Any, time: float = CACHE_SECONDS) -> None:
        """Store a value for `time` seconds."""
        with self._lock:
            self._entries[key] = (clock.monotonic() + time, value)
            self._entries.move_to_end(key)
            while len(self._entries) > self._size:
                self._entries.popitem(last=False)

    def delete(self, matching: Callable[[Any], bool]) -> None:
        """Remove the entries whose key satisfies the predicate."""
        with self._lock:
            for key in [key for key in self._entries if matching(key)]:
                del self._entries[key]

    def clear(self) -> None:
        """Remove all cached token validation results."""
        with self._lock:
            self._entries.clear()

    def __len__(self) -> int:
        return len(self._entries)


def set_anonymous_context(environ: Mapping[str, Any]) -> None:
    """Make a context without a user the current one, so that log lines carry the request's ids."""
    Context(
        request_id=environ.get("openstack.request_id"), global_request_id=environ.get("openstack.global_request_id")
    )


@dataclass(frozen=True, slots=True)
class AuthErrorResponse:
    """The HTTP error response to a request whose token could not be validated."""

    status: str
    headers: list[tuple[str, str]]
    body: list[bytes]


class Authenticator(Protocol):
    """The interface through which the middleware authenticates requests."""

    def authenticate(self, environ: dict[str, Any]) -> AuthErrorResponse | None:
        """Set the identity headers of a request. `HTTP_X_IDENTITY_STATUS` is `Confirmed` if the token is valid."""
        ...


class Auth:
    """An authenticator that validates tokens with the identity service configured in `[keystone_authtoken]`.

    transport: carries the calls to the identity service; None uses keystonemiddleware's own sockets.
    overrides: keystonemiddleware options by name, which take precedence over the configuration.

    Several services may share one instance. Nothing is connected until the first token arrives.
    """

    def __init__(
        self, conf: Any, transport: Transport | None = None, overrides: Mapping[str, Any] | None = None
    ) -> None:
        self._conf = conf
        self._transport = transport
        self._overrides = dict(overrides or {})
        self._lock = threading.Lock()
        self._protocol: Any = None
        self._header_cache = TokenCache()
        self._tokens = TokenCache()
        self._epoch = 0  # incremented by each revocation; older validations are not cached
        self._epoch_lock = threading.Lock()
        self._validation = threading.local()

    def load(self) -> None:
        """Import and set up keystonemiddleware, so that the first request does not wait for that."""
        with suppress(Exception):  # the first request reports wrong options
            self._get_protocol()

    def invalidate(self, token: str) -> None:
        """Remove a revoked token from the caches, so that no later request is accepted with it."""
        hashed = "tokens/" + hashlib.sha256(token.encode()).hexdigest()
        with self._epoch_lock:
            self._epoch += 1
            self._header_cache.delete(lambda key: token in key)
            self._tokens.delete(lambda key: key == hashed)

    def invalidate_all(self) -> None:
        """Clear the token caches. Call this after users, projects or role assignments change."""
        with self._epoch_lock:
            self._epoch += 1
            self._header_cache.clear()
            self._tokens.clear()

    def get(self, key: str) -> Any:
        """Return keystonemiddleware's cached result for a token. Part of the cache interface that it calls."""
        return self._tokens.get(key)

    def set(self, key: str, value: Any, time: float = CACHE_SECONDS) -> None:
        """Cache keystonemiddleware's result for a token, unless a token was revoked during the validation."""
        with self._epoch_lock:
            if self._validation.epoch == self._epoch:
                self._tokens.set(key, value, min(time, CACHE_SECONDS))

    def authenticate(self, environ: dict[str, Any]) -> AuthErrorResponse | None:
        """Replace a request's identity headers with those of its token, or remove them if it has no valid token.

        `HTTP_X_IDENTITY_STATUS` is `Confirmed` if and only if the token is valid. Returns an error response if the
        identity service is unreachable.
        """
        for name in IDENTITY_HEADERS:
            environ.pop(name, None)
        token = environ.get("HTTP_X_AUTH_TOKEN") or environ.get("HTTP_X_STORAGE_TOKEN")
        if not token:
            return None
        key = (token, environ.get("HTTP_X_SERVICE_TOKEN"))
        cached = self._header_cache.get(key)
        if cached is not None:
            environ.update(cached)
            return None
        outer = getattr(
            self._validation, "epoch", None
        )  # an embedded identity service may call this on the same thread
        epoch = self._validation.epoch = self._epoch
        try:
            with preserved():
                set_anonymous_context(environ)  # log lines of the check have this request's ids
                error_response, confirmed = self._validate(environ)
        finally:
            self._validation.epoch = outer
        info = environ.pop("keystone.token_info", None)
        if confirmed:
            self._cache_headers(key, environ, epoch, _get_cache_seconds(info))
            return None
        for name in IDENTITY_HEADERS:
            environ.pop(name, None)
        return error_response

    def _validate(self, environ: dict[str, Any]) -> tuple[AuthErrorResponse | None, bool]:
        environ[CACHE_KEY] = self
        environ.pop("kilonova.confirmed", None)
        started: list[Any] = []

        def start_response(status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Any:
            started[:] = (status, headers)
            return lambda data: None

        try:
            body = list(self._get_protocol()(environ, start_response))
        except Exception as error:
            return _to_unavailable_response(error), False
        environ.pop("keystone.token_auth", None)
        if environ.pop("kilonova.confirmed", False):
            return None, True
        if started[0].startswith("401"):
            return None, False
        retry_headers = RETRY_AFTER if started[0].startswith("503") else ()
        return AuthErrorResponse(started[0], [*started[1], *retry_headers], body), False

    def _cache_headers(self, key: Any, environ: dict[str, Any], epoch: int, seconds: float) -> None:
        if seconds <= 0:
            return
        headers = {name: environ[name] for name in IDENTITY_HEADERS if name in environ}
        with self._epoch_lock:
            if epoch == self._epoch:
                self._header_cache.set(key, headers, min(CACHE_SECONDS, seconds))

    def _get_protocol(self) -> Any:
        if self._protocol is None:
            with self._lock:
                if self._protocol is None:
                    self._protocol = _create_protocol(self._conf, self._transport, self._overrides)
        return self._protocol


def _to_unavailable_response(error: Exception) -> AuthErrorResponse:
    """Convert a keystoneauth error (wrong credentials, missing endpoint) to a 503 response; re-raise others."""
    from keystoneauth1.exceptions import ClientException

    if not isinstance(error, ClientException):
        raise error
    LOG.error("Tokens cannot be checked, see [keystone_authtoken]: %s", error)
    text = b"The identity service cannot be asked about tokens."
    headers = [("Content-Type", "text/plain; charset=UTF-8"), ("Content-Length", str(len(text)))]
    return AuthErrorResponse("503 Service Unavailable", [*headers, *RETRY_AFTER], [text])


def _get_cache_seconds(info: Any) -> float:
    """Return for how many seconds a validation result may be cached; 0 if it depends on the request."""
    token = info.get("token") if isinstance(info, dict) else None
    if not isinstance(token, dict) or token.get("bind"):
        return 0.0
    if (token.get("application_credential") or {}).get("access_rules") is not None:
        return 0.0
    try:
        expires = datetime.fromisoformat(str(token["expires_at"]).replace("Z", "+00:00")).replace(tzinfo=None)
    except (KeyError, ValueError):
        return 0.0
    return (expires - clock.utcnow()).total_seconds()


def _confirm(environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
    environ["kilonova.confirmed"] = True
    start_response("204 No Content", [])
    return ()


def _create_protocol(conf: Any, transport: Transport | None, overrides: dict[str, Any]) -> Any:
    from keystonemiddleware import auth_token  # imported late, because it takes a quarter of a second

    class Protocol(auth_token.AuthProtocol):  # type: ignore[misc]
        """keystonemiddleware's auth_token, with its requests sent through `transport`."""

        def _create_session(self, **options: Any) -> Any:
            from kilonova.clients.requests_adapter import create_session, disable_rate_limit

            session = super()._create_session(**options)
            session.timeout = session.timeout or VALIDATION_TIMEOUT
            if transport is not None:
                session.session = create_session(transport)
            return disable_rate_limit(session)

    options = {
        "cache": CACHE_KEY,
        "include_service_catalog": False,
        "service_token_roles_required": True,
        "delay_auth_decision": False,
        **_apply_plugin_overrides(conf, overrides),
    }
    return Protocol(_confirm, {"oslo_config_config": conf, **options})


def _apply_plugin_overrides(conf: Any, overrides: dict[str, Any]) -> dict[str, Any]:
    """Set the overrides that belong to the keystoneauth plugin as options in `[keystone_authtoken]`.

    The plugin reads its options from that group. Returns the overrides that are not for the plugin.
    """
    from keystoneauth1 import loading

    if "auth_type" not in overrides:
        return overrides
    options = loading.get_auth_plugin_conf_options(loading.get_plugin_loader(overrides["auth_type"]))
    conf.register_opts(options, group=_GROUP)
    names = {option.dest for option in options}
    for name in names & set(overrides):
        conf.set_override(name, overrides[name], group=_GROUP)
    return {name: value for name, value in overrides.items() if name not in names}


_GROUP = "keystone_authtoken"
