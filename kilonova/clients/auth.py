"""Service user tokens and catalog lookups through keystoneauth1, and REST clients built from option groups.

keystoneauth only fetches tokens and reads the catalog. The results are cached here, so that API calls do not pass
through it. Its session uses the same transport as all other clients.
"""

from __future__ import annotations

import logging
import re
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Protocol

from kilonova.clients.rest import EndpointNotFound, RemoteUnavailable, RestClient, Transport
from kilonova.conf.groups.service_clients import find_endpoint_override
from kilonova.core import clock
from kilonova.core.errors import Invalid

LOG = logging.getLogger(__name__)

RENEW_BEFORE = 120.0  # a token is renewed this many seconds before it expires
CATALOG_MAX_AGE = 5.0  # seconds for which a token's catalog proves that a service is missing


class CredentialsUnusable(Invalid):
    code, message = "credentials_unusable", "The credentials of this service cannot be used: {reason}."


class ServiceAccount(Protocol):
    """The interface to a service user's tokens and service catalog, as implemented by `ServiceTokens`."""

    def headers(self) -> Mapping[str, str]: ...

    def renew(self, stale: Mapping[str, str]) -> bool: ...

    def endpoint(
        self, types: Sequence[str], interfaces: Sequence[str], region: str | None, name: str | None
    ) -> str: ...


class ServiceTokens:
    """Tokens for one set of credentials, renewed before they expire. plugin: a keystoneauth1 auth plugin."""

    def __init__(self, plugin: Any, session: Any) -> None:
        self._plugin = plugin
        self._session = session
        self._lock = threading.Lock()
        self._headers: Mapping[str, str] | None = None
        self._until = 0.0
        self._fetched_at = 0.0
        self._failure: RemoteUnavailable | None = None  # of the latest attempt that failed

    def headers(self) -> Mapping[str, str]:
        """Return the `X-Auth-Token` header with a valid token.

        Raises RemoteUnavailable if the identity service issues none.
        """
        headers = self._headers
        if headers is not None and clock.monotonic() < self._until:
            return headers
        known_failure = self._failure
        with self._lock:
            if self._headers is None or clock.monotonic() >= self._until:
                self._fetch(known_failure)
            assert self._headers is not None
            return self._headers

    def renew(self, stale: Mapping[str, str]) -> bool:
        """Replace the token that was rejected (`stale`), unless another thread already has.

        Always returns True, which tells the caller to retry the request.
        """
        known_failure = self._failure
        with self._lock:
            if self._headers is None or stale.get("X-Auth-Token") == self._headers["X-Auth-Token"]:
                self._plugin.invalidate()
                self._fetch(known_failure)
        return True

    def endpoint(self, types: Sequence[str], interfaces: Sequence[str], region: str | None, name: str | None) -> str:
        """Return the first catalog URL for one of the service types, preferring earlier types and interfaces.

        The catalog comes with the token, so a new token is fetched if the service may have been registered since.

        Raises EndpointNotFound and RemoteUnavailable.
        """
        headers = self.headers()
        url = self._find_url(types, interfaces, region, name)
        if url is None and clock.monotonic() - self._fetched_at > CATALOG_MAX_AGE:
            self.renew(headers)
            url = self._find_url(types, interfaces, region, name)
        if url is None:
            raise EndpointNotFound(service=types[0])
        return url

    def _find_url(
        self, types: Sequence[str], interfaces: Sequence[str], region: str | None, name: str | None
    ) -> str | None:
        catalog = self._get_access().service_catalog
        for service_type in types:
            for interface in interfaces:
                criteria = {"service_type": service_type, "interface": interface, "region_name": region}
                with suppress(ValueError):  # the catalog has several aliases of the type, and none in the region
                    if urls := catalog.get_urls(**criteria, service_name=name):
                        return str(urls[0])
        return None

    def project_id(self) -> str:
        """Return the project that the token is scoped to. Raises RemoteUnavailable."""
        return str(self._get_access().project_id)

    def get_role_assignment(self) -> tuple[str, str | None, list[str]]:
        """Return the names of the service user, and of its project and roles. Raises RemoteUnavailable."""
        access = self._get_access()
        return access.username, access.project_name, access.role_names

    def _fetch(self, known_failure: RemoteUnavailable | None) -> None:
        """Fetch a token. Threads that have waited for a failed attempt share its error, and not one timeout each."""
        if (failure := self._failure) is not None and failure is not known_failure:
            raise RemoteUnavailable(**failure.details) from failure.__cause__
        try:
            access = self._get_access()
        except RemoteUnavailable as error:
            self._failure = error
            raise
        lifetime = (access.expires.replace(tzinfo=None) - clock.utcnow()).total_seconds()
        self._fetched_at = clock.monotonic()
        self._until = self._fetched_at + max(lifetime - RENEW_BEFORE, lifetime / 2)
        self._headers = {"X-Auth-Token": str(access.auth_token)}

    def _get_access(self) -> Any:
        from keystoneauth1 import exceptions

        try:
            return self._plugin.get_access(self._session)
        except exceptions.ClientException as error:
            raise RemoteUnavailable(service="identity", reason=str(error)) from error


def is_credentials_rejected(error: RemoteUnavailable) -> bool:
    """Return whether the error means that Keystone was reachable but rejected the credentials."""
    from keystoneauth1 import exceptions

    cause = error.__cause__
    return isinstance(cause, exceptions.HttpError) and cause.http_status < 500


def has_credentials(conf: Any, group: str) -> bool:
    """Return whether an option group has an `auth_type`, or names a section with one."""
    from keystoneauth1 import loading

    loading.register_auth_conf_options(conf, group)
    # keystoneauth does not register auth_type in a group that has auth_section, so the order matters.
    return bool(conf[group].auth_section or conf[group].auth_type)


def load_service_tokens(conf: Any, groups: Sequence[str], transport: Transport) -> ServiceTokens:
    """Return a token source for the credentials in the first option group that has an `auth_type`.

    keystoneauth registers its plugin's options on `conf`. Raises CredentialsUnusable.
    """
    from keystoneauth1 import exceptions, loading, session

    from kilonova.clients import requests_adapter

    for group in groups:
        if has_credentials(conf, group):
            try:
                plugin = loading.load_auth_from_conf_options(conf, group)
            except exceptions.ClientException as error:
                raise CredentialsUnusable(reason=f"[{group}]: {str(error).rstrip('.')}") from error
            if plugin is None:
                raise CredentialsUnusable(reason=f"[{group}] auth_section names a section without auth_type")
            return ServiceTokens(
                plugin, session.Session(auth=plugin, session=requests_adapter.create_session(transport))
            )
    raise CredentialsUnusable(reason=f"auth_type is set in none of the groups {', '.join(groups)}")


def create_password_tokens(
    transport: Transport,
    *,
    auth_url: str,
    username: str,
    password: str,
    project_name: str,
    user_domain_id: str = "default",
    project_domain_id: str = "default",
) -> ServiceTokens:
    """Return a token source for a user name and password, without a configuration file."""
    from keystoneauth1 import session
    from keystoneauth1.identity import v3

    from kilonova.clients import requests_adapter

    plugin = v3.Password(
        auth_url=auth_url,
        username=username,
        password=password,
        project_name=project_name,
        user_domain_id=user_domain_id,
        project_domain_id=project_domain_id,
    )
    return ServiceTokens(plugin, session.Session(auth=plugin, session=requests_adapter.create_session(transport)))


def build_endpoint_lookup(
    tokens: ServiceAccount,
    types: Sequence[str],
    *,
    interfaces: Sequence[str] = ("internal", "public"),
    region: str | None = None,
    name: str | None = None,
    trim: re.Pattern[str] | None = None,
) -> Callable[[], str]:
    """Return a function that looks up a service's URL in the catalog once, and caches it.

    trim: a pattern for the part of the URL to remove.
    """
    cached: list[str] = []

    def endpoint() -> str:
        if not cached:
            cached.append(_trim_url(tokens.endpoint(types, interfaces, region, name), trim))
        return cached[0]

    return endpoint


def _trim_url(url: str, trim: re.Pattern[str] | None) -> str:
    return trim.sub("", url) if trim is not None else url


# Suffixes to remove from endpoint URLs: versions, which the clients add themselves, and project ids.
_TRIM = {
    "neutron": re.compile(r"/v2\.0/?$"),
    "glance": re.compile(r"/v2/?$"),
    "cyborg": re.compile(r"/v2/?$"),
    "ironic": re.compile(r"/v1/?$"),
    "manila": re.compile(r"/v2(/[^/]*)?/?$"),
    "cinder": re.compile(r"(?<=/v3)/[^/]*/?$"),
}

# option group: (service types by preference, service name in the microversion header)
SERVICES: Mapping[str, tuple[tuple[str, ...], str]] = {
    "placement": (("placement",), "placement"),
    "neutron": (("network",), "network"),
    "glance": (("image",), "image"),
    "cinder": (("block-storage", "volumev3"), "volume"),
    "keystone": (("identity",), "identity"),
    "cyborg": (("accelerator",), "accelerator"),
    "ironic": (("baremetal",), "baremetal"),
    "manila": (("sharev2", "shared-file-system"), "shared-file-system"),
}


def create_rest_client(
    conf: Any, group: str, transport: Transport, tokens: ServiceAccount, service: ServiceAccount | None = None
) -> RestClient:
    """Create a REST client for the OpenStack service that an option group such as [neutron] describes.

    tokens: the source of the `X-Auth-Token` header.
    service: the source of the `X-Service-Token` header; by default `tokens`.

    The URL is that of an option such as `endpoint_override` if set, otherwise the one in the catalog.
    A project id is removed from Cinder's URL.
    """
    types, microversion = SERVICES[group]
    options = conf[group]
    volumes = group == "cinder"
    _, override = find_endpoint_override(conf, group)
    endpoint: str | Callable[[], str]
    if override:
        endpoint = _trim_url(override, _TRIM.get(group))
    elif volumes:
        endpoint = _build_volume_endpoint_lookup(options, types, tokens)
    else:
        endpoint = build_endpoint_lookup(
            tokens,
            (options.service_type, *types) if options.service_type else types,
            interfaces=options.valid_interfaces or ("internal", "public"),
            region=options.region_name,
            name=options.service_name,
            trim=_TRIM.get(group),
        )
    return RestClient(
        types[-1] if not volumes else "volume",
        endpoint,
        transport,
        tokens,
        microversion=microversion,
        service_tokens=service or tokens,
    )


def _build_volume_endpoint_lookup(options: Any, types: Sequence[str], tokens: ServiceAccount) -> Callable[[], str]:
    """Return a catalog lookup for Cinder's URL, based on `catalog_info` (`<type>:<name>:<interface>`)."""
    kind, _, rest = options.catalog_info.partition(":")
    name, _, interface = rest.partition(":")
    return build_endpoint_lookup(
        tokens,
        (kind, *types) if kind else types,
        interfaces=(interface.removesuffix("URL") or "public", "public"),
        region=options.os_region_name,
        name=name or None,
        trim=_TRIM["cinder"],
    )
