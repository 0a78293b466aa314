"""Checks of each service's endpoint: its address, TLS and version, and whether it accepts Kilonova's tokens."""

from __future__ import annotations

import re
from collections.abc import Collection
from functools import partial
from typing import Any, Final

from kilonova.clients import baremetal, compute, placement, shares, volumes
from kilonova.clients.auth import build_endpoint_lookup
from kilonova.clients.rest import EndpointNotFound, Response, RestClient, TransportError
from kilonova.conf.groups.service_clients import find_endpoint_override
from kilonova.core.data_classes import dataclass
from kilonova.operate.doctor import tls
from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Finding, Report
from kilonova.operate.placement.status import Result
from kilonova.wiring import embedded_process
from kilonova.wiring.service_users import CREDENTIALS, ServiceUsers

Version = tuple[int, ...]

_VERSION_IN_PATH: Final = re.compile(r"/v\d[\d.]*(/[^/]*)?/?$")


@dataclass(frozen=True, slots=True)
class Service:
    """An OpenStack service whose endpoint `kilonova doctor` checks, with the API version that Kilonova needs.

    name: the service's name, which is also its configuration group.
    least: the minimum API version.
    wanted: a recommended later version, and the feature that needs it.

    probe: a cheap API path that needs a token.
    if_absent: the check's result if the service is not in the catalog; None reports nothing.
    """

    name: str
    least: str
    probe: str
    if_absent: Result | None = Result.FAILURE
    wanted: tuple[str, str] | None = None


COMPUTE: Final = Service("compute", compute.VERSION, "/flavors?limit=1")
SERVICES: Final = (
    Service("keystone", "3.0", "/v3/auth/catalog"),
    Service("placement", placement.DEFAULT_VERSION, "/resource_providers?name=none"),
    Service("glance", "2.0", "/v2/images?limit=1"),
    Service("neutron", "2.0", "/v2.0/networks?name=none"),
    Service("cinder", volumes.VERSION, "/volumes?limit=1", Result.WARNING, ("3.68", "rebuilding a root volume")),
    Service("cyborg", "2.0", "/v2/device_profiles", None),
    Service("ironic", baremetal.VERSION, "/v1/nodes?limit=1", None),
    Service("manila", shares.VERSION, "/v2/shares?limit=1", None),
    COMPUTE,
)


@dataclass(frozen=True, slots=True)
class _ServiceClient:
    """The client for one service, and the option groups that configure it.

    group: the group with the TLS options.
    owner: the group with the credentials.
    address: the options that select the URL.
    """

    service: Service
    rest: RestClient
    group: str
    owner: str
    address: str


def check(
    report: Report, conf: Any, users: ServiceUsers, logged_in: set[str], used: Collection[str]
) -> dict[str, RestClient]:
    """Check the API endpoints of the OpenStack services in use, and return the working clients by service name.

    logged_in: the configuration groups with working credentials. A service that needs other credentials is skipped.
    """
    working: dict[str, RestClient] = {}
    embedded: list[str] = []
    for service in (candidate for candidate in SERVICES if candidate.name in used):
        group = CREDENTIALS[0] if service is COMPUTE else service.name
        owner = users.find_credentials_group(group) or ""
        if {owner, users.find_credentials_group(CREDENTIALS[0]) or owner} - logged_in:
            continue
        access = (
            _build_compute_client(conf, users, owner)
            if service is COMPUTE
            else _build_client(conf, users, service, owner)
        )
        if (
            _is_in_catalog(report, access)
            and report.check(
                f"endpoint {service.name}", access.address, partial(_check_endpoint, conf, users, access, embedded)
            )
            and report.check(f"tokens at {service.name}", access.address, partial(_check_tokens, users, access))
        ):
            working[service.name] = access.rest
    if embedded:
        fix = f"Register real services in the catalog in place of the embedded {', '.join(embedded)}"
        report.add(Finding("embedded services", Result.WARNING, embedded_process.WARNING, fix))
    return working


def _build_client(conf: Any, users: ServiceUsers, service: Service, owner: str) -> _ServiceClient:
    name = service.name
    override, url = find_endpoint_override(conf, name)
    choice = "catalog_info, os_region_name" if name == "cinder" else "service_type, valid_interfaces, region_name"
    address = f"[{name}] {override}" if url else f"The catalog, or [{name}] {choice}, {override}"
    return _ServiceClient(service, users.create_client(name), name, owner, address)


def _build_compute_client(conf: Any, users: ServiceUsers, owner: str) -> _ServiceClient:
    """Build the client for Kilonova's own compute API, to which Neutron and Cinder send their events."""
    tokens = users.get_tokens(owner)
    endpoint = build_endpoint_lookup(tokens, ("compute",), region=conf.placement.region_name)
    rest = RestClient("compute", endpoint, users.create_transport(owner), tokens, service_tokens=tokens)
    return _ServiceClient(COMPUTE, rest, owner, owner, "Start `kilonova api`, or: kilonova bootstrap --compute-url")


def _is_in_catalog(report: Report, access: _ServiceClient) -> bool:
    try:
        access.rest.url("")
    except EndpointNotFound as error:
        if access.service.if_absent is not None:
            report.add(Finding(f"endpoint {access.service.name}", access.service.if_absent, error.text, access.address))
        return False
    return True


def _check_endpoint(conf: Any, users: ServiceUsers, access: _ServiceClient, embedded: list[str]) -> str:
    service, url = access.service, access.rest.url("")
    tls.check_files(conf, access.group)
    root = _VERSION_IN_PATH.sub("", url) + "/"
    try:
        response = Response(
            *users.create_transport(access.group).send("GET", root, {"Accept": "application/json"}, None)
        )
    except TransportError as error:
        raise tls.build_connection_error(url, str(error), access.group, access.address) from error
    if embedded_process.HEADER.lower() in response.headers:
        embedded.append(service.name)
    minimum = _parse_version(service.least)
    newest = max((version for version in _parse_versions(response.json()) if version[0] == minimum[0]), default=None)
    if newest is None:
        raise CheckFailed(f"{root} answers with status {response.status}, and offers no version {minimum[0]}.")
    version_text, upgrade = ".".join(map(str, newest)), f"Upgrade {service.name}"
    if newest < minimum:
        raise CheckFailed(f"{url} has version {version_text}, and Kilonova needs {service.least}.", upgrade)
    if service.wanted and newest < _parse_version(service.wanted[0]):
        raise CheckWarning(
            f"{url} has version {version_text}, and {service.wanted[1]} needs {service.wanted[0]}.", upgrade
        )
    return f"{url} {tls.describe(conf, access.group, url)}, version {version_text}"


def _parse_versions(document: Any) -> list[Version]:
    """Return the maximum version of each entry in a version discovery document. Keystone nests the entries."""
    entries = document.get("versions", ()) if isinstance(document, dict) else ()
    entries = entries.get("values", ()) if isinstance(entries, dict) else entries
    return [_parse_version(entry.get("max_version") or entry.get("version") or entry["id"]) for entry in entries]


def _parse_version(text: str) -> Version:
    return (*map(int, text.removeprefix("v").split(".")), 0)[:2]


def _check_tokens(users: ServiceUsers, access: _ServiceClient) -> str:
    """Check that a service accepts the user token and the service token.

    The first request is sent without the service token, to find out which of the two is rejected.
    """
    name, url, path = access.service.name, access.rest.url(""), access.service.probe
    path = path.removeprefix("/v3") if url.endswith("/v3") else path
    own_file = "Kilonova's configuration" if name == "compute" else f"the configuration of {name}"
    user_only = RestClient(name, url, users.create_transport(access.group), users.get_tokens(access.owner))
    response = user_only.request("GET", path)
    if response.status == 401 or response.status >= 500:
        details = f"It answers a valid token with status {response.status}."
        raise CheckFailed(details, f"[keystone_authtoken] in {own_file}; see its log")
    if response.status == 403:
        raise CheckFailed("It does not allow the user to read.", f"[{access.owner}] username, or that user's roles")
    user_only.expect(response)
    response = access.rest.request("GET", path)
    if response.status == 401:
        user = f"the roles of the user in [{users.find_credentials_group(CREDENTIALS[0])}]"
        raise CheckFailed("It refuses the service token.", f"{format_token_roles_hint(name)}, or {user}")
    access.rest.expect(response)
    return "accepts the user's token and the service token"


def format_token_roles_hint(name: str) -> str:
    """Return a hint that names the option by which a service recognizes service tokens."""
    return f"[keystone_authtoken] service_token_roles in the configuration of {name}"
