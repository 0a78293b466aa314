"""Creation of service users, roles and catalog entries in Keystone (v3), with administrator credentials.

Only missing resources are created. Of existing ones, only service users' passwords and endpoint URLs are updated.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, quote_segment
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Forbidden, Invalid, Unavailable

INTERFACES: Final = ("public", "internal", "admin")
ROLES: Final = ("admin", "member", "reader", "service")
PROJECT: Final = "service"


@dataclass(frozen=True)
class ServiceAccount:
    """A service to register in Keystone: its catalog entry, and its service user's roles.

    The user has the service's name, and gets the roles in the project `service`.
    """

    type: str
    name: str
    description: str
    roles: tuple[str, ...]


SERVICES: Final = (
    # Compute changes ports, volumes and images of other projects; Placement only validates tokens.
    ServiceAccount("compute", "nova", "Compute", ("service", "admin")),
    ServiceAccount("placement", "placement", "Placement", ("service",)),
)


OPTIONAL_SERVICES: Final = (
    # Normally registered by their own installation; needed here when `kilonova embedded` runs with a real Keystone.
    ServiceAccount("image", "glance", "Images", ()),
    ServiceAccount("network", "neutron", "Network", ()),
    ServiceAccount("block-storage", "cinder", "Volumes", ()),
)


@dataclass(frozen=True)
class BootstrapResult:
    """The outcome of ensuring one Keystone resource.

    what: the resource type.
    how: `made` (created), `changed` (updated) or `there` (unchanged).
    """

    what: str
    name: str
    how: str


class IdentityUnreachable(Unavailable):
    code, message = "identity_unreachable", "The identity service at {url} does not answer: {reason}."


class IdentityRejected(Invalid):
    code, message = "identity_refuses", "The identity service refuses {what}: {reason} ({status})."


class CredentialsRefused(Forbidden):
    code, message = "credentials_refused", "The identity service at {url} does not accept these credentials: {reason}."


class NotAdministrator(Forbidden):
    code = "not_administrator"
    message = "The identity service forbids {what}: the user needs the role admin ({reason})."


class PasswordMissing(Invalid):
    code = "no_service_password"
    message = "The new user {user} needs a password: give --service-password, or set KILONOVA_SERVICE_PASSWORD."


class KeystoneBootstrap:
    """A Keystone client that creates service accounts with a keystoneauth session. auth_url: `/v3` is optional."""

    def __init__(self, session: Any, auth_url: str, region: str, domain: str = "default") -> None:
        self._session, self._auth_url, self._region = session, auth_url, region
        url = auth_url.rstrip("/")
        self._url = url if url.endswith("/v3") else f"{url}/v3"
        self._domain = domain

    def check(self) -> None:
        """Check the credentials by requesting a token. Raises IdentityUnreachable and CredentialsRefused."""
        from keystoneauth1 import exceptions

        try:
            self._session.get_token()
        except exceptions.Unauthorized as error:
            raise CredentialsRefused(url=self._auth_url, reason=_format_error(error)) from error
        except exceptions.ClientException as error:
            raise IdentityUnreachable(url=self._auth_url, reason=_format_error(error)) from error

    def ensure(self, password: str | None, urls: Mapping[str, Mapping[str, str]]) -> Iterator[BootstrapResult]:
        """Create or update the service users, roles, region, services and endpoints, and yield each result.

        password: for the service users.
        urls: endpoint URLs by service type and interface.
        Raises the errors of this module.
        """
        domain = self._get_domain_id()
        where = {"domain_id": domain}
        users = {service.name: self._find("users", {"name": service.name, **where}) for service in SERVICES}
        for name, user in users.items():
            if user is None and not password:
                raise PasswordMissing(user=name)
        roles: dict[str, str] = {}
        for name in ROLES:
            role, result = self._ensure("roles", {"name": name}, {})
            roles[name] = role["id"]
            yield result
        project, result = self._ensure("projects", {"name": PROJECT, **where}, {"description": "Services"})
        yield result
        for service in SERVICES:
            yield from self._ensure_user(service, users[service.name], domain, password, project["id"], roles)
        yield self._ensure_region()
        for service in SERVICES:
            yield from self._ensure_service(service, urls.get(service.type, {}))
        for service in OPTIONAL_SERVICES:
            if urls.get(service.type):
                yield from self._ensure_service(service, urls[service.type])

    def _get_domain_id(self) -> str:
        body = self._send("GET", f"/domains/{quote_segment(self._domain)}", what="showing domains", missing=True)
        if body is None:
            by_name = self._find("domains", {"name": self._domain})
            if by_name is None:
                raise IdentityRejected(what=f"the domain {self._domain}", reason="there is none", status=404)
            return str(by_name["id"])
        return str(body["domain"]["id"])

    def _ensure_user(
        self,
        service: ServiceAccount,
        user: Doc | None,
        domain: str,
        password: str | None,
        project: str,
        roles: Mapping[str, str],
    ) -> Iterator[BootstrapResult]:
        if user is None:
            body = {"name": service.name, "domain_id": domain, "password": password, "enabled": True}
            user = self._create("users", body)
            yield BootstrapResult("user", service.name, "made")
        elif password and not self._has_password(user["id"], password):
            what = f"setting the password of {service.name}"
            self._send("PATCH", f"/users/{quote_segment(user['id'])}", {"user": {"password": password}}, what=what)
            yield BootstrapResult("user", service.name, "changed")
        else:
            yield BootstrapResult("user", service.name, "there")
        for role in service.roles:
            path = f"/projects/{quote_segment(project)}/users/{quote_segment(user['id'])}/roles/{roles[role]}"
            given = self._send("HEAD", path, what=f"looking for the role {role}", missing=True) is not None
            if not given:
                self._send("PUT", path, what=f"giving the role {role} to {service.name}")
            yield BootstrapResult("role", f"{role} of {service.name} in {PROJECT}", "there" if given else "made")

    def _has_password(self, user: str, password: str) -> bool:
        """Return whether this is the user's password."""
        identity = {"methods": ["password"], "password": {"user": {"id": user, "password": password}}}
        response = self._request("POST", "/auth/tokens", {"auth": {"identity": identity}}, authenticated=False)
        return bool(response.status_code == 201)

    def _ensure_region(self) -> BootstrapResult:
        path = f"/regions/{quote_segment(self._region)}"
        if self._send("GET", path, what="showing regions", missing=True) is not None:
            return BootstrapResult("region", self._region, "there")
        self._create("regions", {"id": self._region})
        return BootstrapResult("region", self._region, "made")

    def _ensure_service(self, service: ServiceAccount, urls: Mapping[str, str]) -> Iterator[BootstrapResult]:
        existing = self._list("services", {"type": service.type})
        entry = next(
            (service_entry for service_entry in existing if service_entry.get("name") == service.name),
            existing[0] if existing else None,
        )
        if entry is None:
            body = {"type": service.type, "name": service.name, "description": service.description, "enabled": True}
            entry = self._create("services", body)
        yield BootstrapResult("service", f"{service.name} ({service.type})", "there" if existing else "made")
        for interface in INTERFACES:
            if interface in urls:
                yield self._ensure_endpoint(service, entry["id"], interface, urls[interface])

    def _ensure_endpoint(self, service: ServiceAccount, service_id: str, interface: str, url: str) -> BootstrapResult:
        where = {"service_id": service_id, "interface": interface, "region_id": self._region}
        name = f"{service.type} {interface} {url}"
        existing = self._list("endpoints", where)
        if any(endpoint["url"] == url for endpoint in existing):
            return BootstrapResult("endpoint", name, "there")
        if not existing:
            self._create("endpoints", {**where, "url": url, "enabled": True})
            return BootstrapResult("endpoint", name, "made")
        what = f"changing the endpoint {existing[0]['id']}"
        self._send("PATCH", f"/endpoints/{existing[0]['id']}", {"endpoint": {"url": url}}, what=what)
        return BootstrapResult("endpoint", name, "changed")

    def _ensure(
        self, collection: str, where: Mapping[str, str], more: Mapping[str, Any]
    ) -> tuple[Doc, BootstrapResult]:
        existing = self._find(collection, where)
        result = BootstrapResult(collection[:-1], where["name"], "made" if existing is None else "there")
        return existing or self._create(collection, {**where, **more}), result

    def _find(self, collection: str, where: Mapping[str, str]) -> Doc | None:
        return next(iter(self._list(collection, where)), None)

    def _list(self, collection: str, where: Mapping[str, str]) -> list[Doc]:
        """Return the resources that match the filters.

        The filters are also applied locally, because Keystone ignores unknown ones.
        """
        rows = pagination.read_all(
            lambda path: self._send("GET", path, what=f"listing {collection}") or {},
            f"/{collection}",
            collection,
            where,
        )
        return [row for row in rows if all(row.get(name) == value for name, value in where.items())]

    def _create(self, collection: str, body: Mapping[str, Any]) -> Doc:
        noun = collection[:-1]
        name = body.get("name") or body.get("url") or body.get("id")
        response = self._send("POST", f"/{collection}", {noun: body}, what=f"creating the {noun} {name}") or {}
        return dict(response[noun])

    def _send(self, method: str, path: str, body: Any = None, *, what: str, missing: bool = False) -> Doc | None:
        """Send a request to Keystone and return the JSON response, or `{}` for an empty body.

        missing: return None for a 404.
        """
        response = self._request(method, path, body)
        if response.status_code < 400:
            return dict(response.json()) if response.content else {}
        if response.status_code == 404 and missing:
            return None
        if response.status_code in (401, 403):
            raise NotAdministrator(what=what, reason=_get_error_message(response))
        raise IdentityRejected(what=what, reason=_get_error_message(response), status=response.status_code)

    def _request(self, method: str, path: str, body: Any = None, **options: Any) -> Any:
        from keystoneauth1 import exceptions

        try:
            return self._session.request(f"{self._url}{path}", method, json=body, raise_exc=False, **options)
        except exceptions.Unauthorized as error:
            raise CredentialsRefused(url=self._auth_url, reason=_format_error(error)) from error
        except exceptions.ClientException as error:
            raise IdentityUnreachable(url=self._auth_url, reason=_format_error(error)) from error


def _get_error_message(response: Any) -> str:
    try:
        return str(response.json()["error"]["message"]).split("\n")[0].rstrip(".")
    except (ValueError, KeyError, TypeError):
        return str(response.reason).lower()


def _format_error(error: Exception) -> str:
    """Return the message of a keystoneauth error, reduced to the operating system's error if it contains one."""
    text = " ".join(str(error).split())
    system = _SYSTEM.search(text)
    return (system[1] if system else _REQUEST.sub("", text)).rstrip(". ") or type(error).__name__


_SYSTEM = re.compile(r"\[Errno -?\d+\] ([^\"')]+)")
_REQUEST = re.compile(r" \(Request-ID: [^)]*\)")
