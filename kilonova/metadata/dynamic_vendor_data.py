"""Dynamic vendor data (DynamicJSON): the operator's HTTP services that contribute to `vendor_data2.json`.

Each service gets a POST that describes the server, and its JSON response becomes a key of the file. An unreachable
service delays a guest by the timeouts in `[api]`. After several consecutive failures it gets only an occasional
request, so that other guests do not wait for it too.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any, Final
from urllib.parse import urlsplit

from kilonova.clients.auth import has_credentials, load_service_tokens
from kilonova.clients.rest import RemoteUnavailable, RestClient, TokenSource, to_exception
from kilonova.conf.load import ConfigError
from kilonova.core import clock, json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.http.transport import SocketTransport

LOG = logging.getLogger(__name__)

AUTH_GROUP: Final = "vendordata_dynamic_auth"
STATIC: Final = "static"
"""The key of the StaticJSON data in `vendor_data2.json`."""
_MAX_FAILURES: Final = 3
_RETRY_INTERVAL_S: Final = 10.0
"""Seconds between requests to a service that has reached the maximum of consecutive failures."""


class VendorServiceFailed(Unavailable):
    """A dynamic vendor data service returned no usable response."""

    code, message = "vendor_service_failed", "There are no vendor data from {name}: {reason}"


class _NoToken:
    """A token source for vendor data services that need no authentication."""

    def headers(self) -> Mapping[str, str]:
        return {}

    def renew(self, stale: Mapping[str, str]) -> bool:
        return False


@dataclass
class VendorService:
    """A dynamic vendor data service. name: the key for its response. path: its URL's path and query."""

    name: str
    client: RestClient
    path: str
    _lock: threading.Lock = field(default_factory=threading.Lock, repr=False)
    _failures: int = 0
    _next_try: float = 0.0

    def fetch(self, server: Mapping[str, Any]) -> Any:
        """Fetch this service's vendor data for a server; {} if the body is empty. Raises VendorServiceFailed."""
        if not self._may_try():
            raise VendorServiceFailed(name=self.name, reason="it has not answered lately, and will be asked again.")
        try:
            response = self.client.request("POST", self.path, json=server)
        except RemoteUnavailable as error:
            self._failures += 1
            raise VendorServiceFailed(name=self.name, reason=error.text) from error
        except KilonovaError as error:
            raise VendorServiceFailed(name=self.name, reason=error.text) from error
        self._failures = 0
        if response.status >= 300:
            raise VendorServiceFailed(name=self.name, reason=to_exception(self.name, response).text)
        try:
            return json.loads(response.body) if response.body else {}
        except ValueError as error:
            raise VendorServiceFailed(name=self.name, reason=f"its answer is not JSON: {error}") from error

    def _may_try(self) -> bool:
        if self._failures < _MAX_FAILURES:
            return True
        with self._lock:
            now = clock.monotonic()
            if now < self._next_try:
                return False
            self._next_try = now + _RETRY_INTERVAL_S
            return True


@dataclass(frozen=True)
class VendorServices:
    """The configured dynamic vendor data services.

    fatal: a service's failure fails the guest's request; otherwise its response is treated as empty.
    """

    services: Sequence[VendorService] = ()
    fatal: bool = False

    def fetch(self, server: Mapping[str, Any]) -> dict[str, Any]:
        """Fetch a server's vendor data from all services, keyed by service name.

        Raises VendorServiceFailed if a service fails and `fatal` is set.
        """
        responses: dict[str, Any] = {}
        for service in self.services:
            try:
                responses[service.name] = service.fetch(server)
            except VendorServiceFailed as error:
                if self.fatal:
                    raise
                LOG.warning("Failed to get dynamic vendor data for server %s: %s", server["instance-id"], error.text)
                responses[service.name] = {}
        return responses


def from_conf(conf: Any) -> VendorServices:
    """Return the services that `[api] vendordata_dynamic_targets` names. Raises ConfigError, CredentialsUnusable."""
    targets = [_parse_target(text) for text in conf.api.vendordata_dynamic_targets]
    if not targets:
        return VendorServices()
    names = [name for name, _, _ in targets]
    if len({*names, STATIC}) <= len(names):
        raise ConfigError(f"[api] vendordata_dynamic_targets needs different names, and none may be {STATIC}.")
    if not conf.api.vendordata_dynamic_read_timeout:
        raise ConfigError("[api] vendordata_dynamic_read_timeout cannot be 0: no service answers in no time.")
    tokens = _build_token_source(conf)
    cafile = conf.api.vendordata_dynamic_ssl_certfile or conf[AUTH_GROUP].cafile
    transport = _build_transport(conf, cafile, conf.api.vendordata_dynamic_read_timeout)
    services = [
        VendorService(name, RestClient(name, origin, transport, tokens), path) for name, origin, path in targets
    ]
    return VendorServices(services, conf.api.vendordata_dynamic_failure_fatal)


def _parse_target(text: str) -> tuple[str, str, str]:
    """Parse `name@URL` into name, origin and path."""
    name, _, url = text.strip().partition("@")
    parts = urlsplit(url)
    if not name or parts.scheme not in ("http", "https") or not parts.hostname:
        raise ConfigError(f"[api] vendordata_dynamic_targets has {text!r}, which is not of the form name@URL.")
    return name, f"{parts.scheme}://{parts.netloc}", (parts.path or "/") + (f"?{parts.query}" if parts.query else "")


def _build_token_source(conf: Any) -> TokenSource:
    """Return the token source for the credentials in `[vendordata_dynamic_auth]`, if any."""
    if not has_credentials(conf, AUTH_GROUP):
        LOG.warning("[%s] has no auth_type: vendor data services get requests without a token", AUTH_GROUP)
        return _NoToken()
    seconds = conf[AUTH_GROUP].timeout or conf.api.vendordata_dynamic_read_timeout  # guests wait for the token too
    return load_service_tokens(conf, (AUTH_GROUP,), _build_transport(conf, conf[AUTH_GROUP].cafile, seconds))


def _build_transport(conf: Any, cafile: str | None, seconds: float) -> SocketTransport:
    options = conf[AUTH_GROUP]
    return SocketTransport(
        timeout=seconds,
        connect_timeout=conf.api.vendordata_dynamic_connect_timeout,
        connect_retries=0,
        cafile=cafile or None,
        certfile=options.certfile,
        keyfile=options.keyfile,
        insecure=options.insecure,
    )
