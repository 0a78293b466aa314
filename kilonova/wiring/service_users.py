"""Creation of service user tokens and of REST clients for other services, from the configuration."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, Final

from kilonova.clients.auth import (
    ServiceAccount,
    ServiceTokens,
    create_rest_client,
    has_credentials,
    load_service_tokens,
)
from kilonova.clients.rest import RestClient, Transport
from kilonova.conf.groups.service_clients import get_connection_options
from kilonova.http.transport import create_socket_transport

LOG = logging.getLogger(__name__)

CREDENTIALS: Final = ("service_user", "keystone_authtoken")
"""The first of these groups with credentials provides the service token, and is the fallback for other groups."""


def create_transport(conf: Any, group: str) -> Transport:
    """Create an HTTP transport with the TLS options and the timeout of an option group.

    Installers set no `[keystone] cafile`, since Nova ignores a failure there. So that group also trusts the CAs with
    which the service user logs in.
    """
    options, other = get_connection_options(conf, group), None
    if group == "keystone" and options.cafile is None and conf.config_file:
        other = next(filter(None, (get_connection_options(conf, name).cafile for name in CREDENTIALS)), None)
    return create_socket_transport(options, other)


class ServiceUsers:
    """A factory of token sources and REST clients, by option group such as `glance` or `neutron`.

    Each service user logs in with the TLS options and the timeout of its own group.

    route: wraps each HTTP transport, to keep requests to embedded services in the process.
    default: a service account to use instead of the option groups listed in `CREDENTIALS`.
    """

    def __init__(
        self,
        conf: Any,
        route: Callable[[Transport], Transport] = lambda transport: transport,
        default: ServiceAccount | None = None,
    ) -> None:
        self._conf, self._route, self._default = conf, route, default
        self._tokens: dict[str, ServiceTokens] = {}
        if _is_service_token_disabled(conf):
            LOG.warning("[service_user] send_service_user_token = false has no effect: a service token is always sent.")

    def find_credentials_group(self, group: str) -> str | None:
        """Return the name of the option group that provides the service user's credentials for `group`.

        That is `group` itself if it has credentials, else a fallback group. Returns None if neither has any.
        """
        return next((name for name in (group, *CREDENTIALS) if has_credentials(self._conf, name)), None)

    def create_transport(self, group: str) -> Transport:
        """Create an HTTP transport with the TLS options and the timeout of an option group."""
        return self._route(create_transport(self._conf, group))

    def get_tokens(self, group: str = CREDENTIALS[0]) -> ServiceTokens:
        """Return the cached token source for an option group's credentials. Raises CredentialsUnusable."""
        owner = self.find_credentials_group(group) or group
        if owner not in self._tokens:
            groups = tuple(dict.fromkeys((owner, *CREDENTIALS)))
            self._tokens[owner] = load_service_tokens(self._conf, groups, self.create_transport(owner))
        return self._tokens[owner]

    def create_client(self, group: str) -> RestClient:
        """Create a REST client, which sends a service token, for the service that an option group configures.

        Raises CredentialsUnusable.
        """
        if self._default is not None:
            service = self._default
            # Without a file there are no credentials, and the start does not need to import keystoneauth.
            own = self.get_tokens(group) if self._conf.config_file and has_credentials(self._conf, group) else service
        else:
            own = self.get_tokens(group)
            service = self.get_tokens() if self.find_credentials_group(CREDENTIALS[0]) else own
        return create_rest_client(self._conf, group, self.create_transport(group), own, service)


def _is_service_token_disabled(conf: Any) -> bool:
    if "service_user" not in conf or "send_service_user_token" not in conf.service_user:
        return False
    is_set = conf.get_location("send_service_user_token", "service_user").location.is_user_controlled
    return bool(is_set and not conf.service_user.send_service_user_token)
