"""Compute and Placement clients for operator commands, found in the catalogue with admin credentials.

The credentials are the first of these: --os-cloud, the clouds.yaml in --state-dir, the OS_* variables, and the
configuration (`[service_user]` or `[keystone_authtoken]`). `[placement] endpoint_override` replaces the catalogue.
"""

from __future__ import annotations

import argparse
import logging
from typing import Any, Final

from kilonova.clients.auth import ServiceTokens, build_endpoint_lookup, is_credentials_rejected
from kilonova.clients.placement import HttpPlacement
from kilonova.clients.rest import EndpointNotFound, RemoteUnavailable, RestClient, Transport
from kilonova.clients.servers import HttpServers
from kilonova.cmd.support import api_clients, credentials
from kilonova.core.data_classes import dataclass
from kilonova.wiring.service_users import CREDENTIALS, ServiceUsers

_INTERFACES: Final = ("internal", "public")


@dataclass(frozen=True)
class CloudClients:
    """Clients of a cloud's Compute API and Placement."""

    servers: HttpServers
    placement: HttpPlacement
    compute: RestClient
    placement_rest: RestClient


def open_cloud(arguments: argparse.Namespace, conf: Any) -> CloudClients | str:
    """Return the cloud's clients, or a message if credentials, the identity service or an endpoint are missing.

    conf: the configuration of Compute.
    Raises RemoteUnavailable if the credentials are rejected, and the errors of `credentials` if they are invalid.
    """
    for name in ("keystoneauth", "urllib3"):
        logging.getLogger(name).setLevel(logging.ERROR)  # this command reports the same errors itself
    names_cloud = arguments.state_dir or arguments.os_cloud or api_clients.has_cloud_variables()
    login = api_clients.select_login(arguments, allow_stopped=True) if names_cloud else None
    transport: Transport
    if login is not None:
        tokens, transport = ServiceTokens(login.session.auth, login.session), credentials.create_transport(login)
    else:
        users = ServiceUsers(conf)
        group = users.find_credentials_group(CREDENTIALS[0])
        if group is None:
            return "there are no credentials: name a cloud with --os-cloud, or set [keystone_authtoken]."
        tokens, transport = users.get_tokens(), users.create_transport(group)
    region = arguments.region or (login.region if login else conf.placement.region_name)
    interfaces = login.interfaces if login else _INTERFACES

    def rest(kind: str, override: str | None = None) -> RestClient:
        endpoint = override or build_endpoint_lookup(tokens, (kind,), interfaces=interfaces, region=region)
        return RestClient(kind, endpoint, transport, tokens)

    compute, placement = rest("compute"), rest("placement", conf.placement.endpoint_override)
    try:
        compute.url("")
        placement.url("")
    except EndpointNotFound as error:
        return error.text
    except RemoteUnavailable as error:
        if is_credentials_rejected(error):
            raise
        return error.text
    return CloudClients(HttpServers(compute), HttpPlacement(placement), compute, placement)
