"""Services of the operator that add data of their own to `vendor_data2.json` (DynamicJSON).

Each gets a POST that describes the server, and the JSON document of its answer becomes a key of the file. A service
that does not answer costs a guest the time-outs of `[api]`. After some failures in a row it gets only one request at a
time, so that other guests do not wait for it too.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import urlsplit

from kilonova.clients.auth import has_credentials, service_tokens
from kilonova.clients.rest import RemoteUnavailable, RestClient, TokenSource, failure
from kilonova.conf.load import ConfigError
from kilonova.core import clock, json
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.http.transport import SocketTransport

LOG = logging.getLogger(__name__)

AUTH: Final = "vendordata_dynamic_auth"
STATIC: Final = "static"
"""The key of the data from the file of StaticJSON."""
_MOST_FAILURES: Final = 3
_REST: Final = 10.0
"""Seconds between requests to a service that has failed so many times in a row."""


class VendorServiceFailed(Unavailable):
    """A service has no usable answer, and the operator has declared that fatal."""

    code, message = "vendor_service_failed", "There are no vendor data from {name}: {reason}"


class _NoToken:
    """For services that ask for no authentication."""

    def headers(self) -> Mapping[str, str]:
        return {}

    def renew(self, stale: Mapping[str, str]) -> bool:
        return False


@dataclass
class VendorService:
    """One service. name: the key of its answer. path: of the URL, with its query."""

    name: str
    client: RestClient
    path: str
    _lock: threading.Lock = field(default_factory=threading.Lock, repr=False)
    _failures: int = 0
    _next_try: float = 0.0

    def ask(self, server: Mapping[str, Any]) -> Any:
        """Its document about a server; an empty one if the answer has no body. Raises VendorServiceFailed."""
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
            raise VendorServiceFailed(name=self.name, reason=failure(self.name, response).text)
        try:
            return json.loads(response.body) if response.body else {}
        except ValueError as error:
            raise VendorServiceFailed(name=self.name, reason=f"its answer is not JSON: {error}") from error

    def _may_try(self) -> bool:
        if self._failures < _MOST_FAILURES:
            return True
        with self._lock:
            now = clock.monotonic()
            if now < self._next_try:
                return False
            self._next_try = now + _REST
            return True


@dataclass(frozen=True)
class VendorServices:
    """All services. fatal: their errors are errors for the guest; otherwise the answer counts as empty."""

    services: Sequence[VendorService] = ()
    fatal: bool = False

    def ask(self, server: Mapping[str, Any]) -> dict[str, Any]:
        """Return the answers about a server by the names of the services.

        Raises VendorServiceFailed if that is fatal.
        """
        found: dict[str, Any] = {}
        for service in self.services:
            try:
                found[service.name] = service.ask(server)
            except VendorServiceFailed as error:
                if self.fatal:
                    raise
                LOG.warning("Server %s gets no data from a service: %s", server["instance-id"], error.text)
                found[service.name] = {}
        return found


def from_conf(conf: Any) -> VendorServices:
    """Return the services that `[api] vendordata_dynamic_targets` names. Raises ConfigError, CredentialsUnusable."""
    targets = [_target(text) for text in conf.api.vendordata_dynamic_targets]
    if not targets:
        return VendorServices()
    names = [name for name, _, _ in targets]
    if len({*names, STATIC}) <= len(names):
        raise ConfigError(f"[api] vendordata_dynamic_targets needs different names, and none may be {STATIC}.")
    if not conf.api.vendordata_dynamic_read_timeout:
        raise ConfigError("[api] vendordata_dynamic_read_timeout cannot be 0: no service answers in no time.")
    tokens = _tokens(conf)
    cafile = conf.api.vendordata_dynamic_ssl_certfile or conf[AUTH].cafile
    transport = _transport(conf, cafile, conf.api.vendordata_dynamic_read_timeout)
    services = [
        VendorService(name, RestClient(name, origin, transport, tokens), path) for name, origin, path in targets
    ]
    return VendorServices(services, conf.api.vendordata_dynamic_failure_fatal)


def _target(text: str) -> tuple[str, str, str]:
    """Name, origin and path of `name@URL`."""
    name, _, url = text.strip().partition("@")
    parts = urlsplit(url)
    if not name or parts.scheme not in ("http", "https") or not parts.hostname:
        raise ConfigError(f"[api] vendordata_dynamic_targets has {text!r}, which is not of the form name@URL.")
    return name, f"{parts.scheme}://{parts.netloc}", (parts.path or "/") + (f"?{parts.query}" if parts.query else "")


def _tokens(conf: Any) -> TokenSource:
    """Tokens of the credentials in `[vendordata_dynamic_auth]`, if there are any."""
    if not has_credentials(conf, AUTH):
        LOG.warning("[%s] has no auth_type: vendor data services get requests without a token", AUTH)
        return _NoToken()
    seconds = conf[AUTH].timeout or conf.api.vendordata_dynamic_read_timeout  # guests wait for the token too
    return service_tokens(conf, (AUTH,), _transport(conf, conf[AUTH].cafile, seconds))


def _transport(conf: Any, cafile: str | None, seconds: float) -> SocketTransport:
    options = conf[AUTH]
    return SocketTransport(
        timeout=seconds,
        connect_timeout=conf.api.vendordata_dynamic_connect_timeout,
        connect_retries=0,
        cafile=cafile or None,
        certfile=options.certfile,
        keyfile=options.keyfile,
        insecure=options.insecure,
    )
