"""Creates service users, roles and catalogue entries in an identity service (Keystone v3), as an administrator.

Only missing ones are created. Of those that exist, only passwords of service users and URLs of endpoints are changed.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, segment
from kilonova.core.errors import Forbidden, Invalid, Unavailable

INTERFACES: Final = ("public", "internal", "admin")
ROLES: Final = ("admin", "member", "reader", "service")
PROJECT: Final = "service"


@dataclass(frozen=True)
class ServiceAccount:
    """A service in the catalogue, and the roles of its user, who has the same name, in the project `service`."""

    type: str
    name: str
    description: str
    roles: tuple[str, ...]


SERVICES: Final = (
    # Compute changes ports, volumes and images of other projects; Placement only validates tokens.
    ServiceAccount("compute", "nova", "Compute", ("service", "admin")),
    ServiceAccount("placement", "placement", "Placement", ("service",)),
)


OTHERS: Final = (
    # Their own installation makes these entries, except where `kilonova embedded` serves them beside a Keystone.
    ServiceAccount("image", "glance", "Images", ()),
    ServiceAccount("network", "neutron", "Network", ()),
    ServiceAccount("block-storage", "cinder", "Volumes", ()),
)


@dataclass(frozen=True)
class Done:
    """The result for one resource. how: `made`, `changed`, or `there` if it needed no change."""

    what: str
    name: str
    how: str


class IdentityUnreachable(Unavailable):
    code, message = "identity_unreachable", "The identity service at {url} does not answer: {reason}."


class IdentityRefuses(Invalid):
    code, message = "identity_refuses", "The identity service refuses {what}: {reason} ({status})."


class CredentialsRefused(Forbidden):
    code, message = "credentials_refused", "The identity service at {url} does not accept these credentials: {reason}."


class NotAdministrator(Forbidden):
    code = "not_administrator"
    message = "The identity service forbids {what}: the user needs the role admin ({reason})."


class NoPassword(Invalid):
    code = "no_service_password"
    message = "The new user {user} needs a password: give --service-password, or set KILONOVA_SERVICE_PASSWORD."


class Accounts:
    """The identity service, with the credentials of a keystoneauth session. auth_url: with or without `/v3`."""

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
            raise CredentialsRefused(url=self._auth_url, reason=_reason_of(error)) from error
        except exceptions.ClientException as error:
            raise IdentityUnreachable(url=self._auth_url, reason=_reason_of(error)) from error

    def ensure(self, password: str | None, urls: Mapping[str, Mapping[str, str]]) -> Iterator[Done]:
        """Create or correct everything that is missing or wrong, and yield each result.

        password: for the service users. urls: endpoint URLs by service type and interface. Raises the errors of this
        module.
        """
        domain = self._domain_id()
        where = {"domain_id": domain}
        users = {service.name: self._find("users", {"name": service.name, **where}) for service in SERVICES}
        for name, user in users.items():
            if user is None and not password:
                raise NoPassword(user=name)
        roles: dict[str, str] = {}
        for name in ROLES:
            role, done = self._ensure("roles", {"name": name}, {})
            roles[name] = role["id"]
            yield done
        project, done = self._ensure("projects", {"name": PROJECT, **where}, {"description": "Services"})
        yield done
        for service in SERVICES:
            yield from self._ensure_user(service, users[service.name], domain, password, project["id"], roles)
        yield self._ensure_region()
        for service in SERVICES:
            yield from self._ensure_service(service, urls.get(service.type, {}))
        for service in OTHERS:
            if urls.get(service.type):
                yield from self._ensure_service(service, urls[service.type])

    def _domain_id(self) -> str:
        found = self._send("GET", f"/domains/{segment(self._domain)}", what="showing domains", missing=True)
        if found is None:
            by_name = self._find("domains", {"name": self._domain})
            if by_name is None:
                raise IdentityRefuses(what=f"the domain {self._domain}", reason="there is none", status=404)
            return str(by_name["id"])
        return str(found["domain"]["id"])

    def _ensure_user(
        self,
        service: ServiceAccount,
        user: Doc | None,
        domain: str,
        password: str | None,
        project: str,
        roles: Mapping[str, str],
    ) -> Iterator[Done]:
        if user is None:
            body = {"name": service.name, "domain_id": domain, "password": password, "enabled": True}
            user = self._make("users", body)
            yield Done("user", service.name, "made")
        elif password and not self._has_password(user["id"], password):
            what = f"setting the password of {service.name}"
            self._send("PATCH", f"/users/{user['id']}", {"user": {"password": password}}, what=what)
            yield Done("user", service.name, "changed")
        else:
            yield Done("user", service.name, "there")
        for role in service.roles:
            path = f"/projects/{project}/users/{user['id']}/roles/{roles[role]}"
            given = self._send("HEAD", path, what=f"looking for the role {role}", missing=True) is not None
            if not given:
                self._send("PUT", path, what=f"giving the role {role} to {service.name}")
            yield Done("role", f"{role} of {service.name} in {PROJECT}", "there" if given else "made")

    def _has_password(self, user: str, password: str) -> bool:
        """Return whether this is the user's password."""
        who = {"methods": ["password"], "password": {"user": {"id": user, "password": password}}}
        answer = self._request("POST", "/auth/tokens", {"auth": {"identity": who}}, authenticated=False)
        return bool(answer.status_code == 201)

    def _ensure_region(self) -> Done:
        path = f"/regions/{segment(self._region)}"
        if self._send("GET", path, what="showing regions", missing=True) is not None:
            return Done("region", self._region, "there")
        self._make("regions", {"id": self._region})
        return Done("region", self._region, "made")

    def _ensure_service(self, service: ServiceAccount, urls: Mapping[str, str]) -> Iterator[Done]:
        found = self._all("services", {"type": service.type})
        entry = next((one for one in found if one.get("name") == service.name), found[0] if found else None)
        if entry is None:
            body = {"type": service.type, "name": service.name, "description": service.description, "enabled": True}
            entry = self._make("services", body)
        yield Done("service", f"{service.name} ({service.type})", "there" if found else "made")
        for interface in INTERFACES:
            if interface in urls:
                yield self._ensure_endpoint(service, entry["id"], interface, urls[interface])

    def _ensure_endpoint(self, service: ServiceAccount, service_id: str, interface: str, url: str) -> Done:
        where = {"service_id": service_id, "interface": interface, "region_id": self._region}
        name = f"{service.type} {interface} {url}"
        found = self._all("endpoints", where)
        if any(endpoint["url"] == url for endpoint in found):
            return Done("endpoint", name, "there")
        if not found:
            self._make("endpoints", {**where, "url": url, "enabled": True})
            return Done("endpoint", name, "made")
        what = f"changing the endpoint {found[0]['id']}"
        self._send("PATCH", f"/endpoints/{found[0]['id']}", {"endpoint": {"url": url}}, what=what)
        return Done("endpoint", name, "changed")

    def _ensure(self, nouns: str, where: Mapping[str, str], more: Mapping[str, Any]) -> tuple[Doc, Done]:
        found = self._find(nouns, where)
        done = Done(nouns[:-1], where["name"], "made" if found is None else "there")
        return found or self._make(nouns, {**where, **more}), done

    def _find(self, nouns: str, where: Mapping[str, str]) -> Doc | None:
        return next(iter(self._all(nouns, where)), None)

    def _all(self, nouns: str, where: Mapping[str, str]) -> list[Doc]:
        """Return the resources that match.

        Filters are applied here too, because a service ignores those that it does not know.
        """
        rows = pagination.read_all(
            lambda path: self._send("GET", path, what=f"listing {nouns}") or {}, f"/{nouns}", nouns, where
        )
        return [row for row in rows if all(row.get(name) == value for name, value in where.items())]

    def _make(self, nouns: str, body: Mapping[str, Any]) -> Doc:
        noun = nouns[:-1]
        name = body.get("name") or body.get("url") or body.get("id")
        answer = self._send("POST", f"/{nouns}", {noun: body}, what=f"creating the {noun} {name}") or {}
        return dict(answer[noun])

    def _send(self, method: str, path: str, body: Any = None, *, what: str, missing: bool = False) -> Doc | None:
        """Return the JSON document of the response, `{}` if it has none. missing: return None for a 404."""
        answer = self._request(method, path, body)
        if answer.status_code < 400:
            return dict(answer.json()) if answer.content else {}
        if answer.status_code == 404 and missing:
            return None
        if answer.status_code in (401, 403):
            raise NotAdministrator(what=what, reason=_message_of(answer))
        raise IdentityRefuses(what=what, reason=_message_of(answer), status=answer.status_code)

    def _request(self, method: str, path: str, body: Any = None, **options: Any) -> Any:
        from keystoneauth1 import exceptions

        try:
            return self._session.request(f"{self._url}{path}", method, json=body, raise_exc=False, **options)
        except exceptions.Unauthorized as error:
            raise CredentialsRefused(url=self._auth_url, reason=_reason_of(error)) from error
        except exceptions.ClientException as error:
            raise IdentityUnreachable(url=self._auth_url, reason=_reason_of(error)) from error


def _message_of(answer: Any) -> str:
    try:
        return str(answer.json()["error"]["message"]).split("\n")[0].rstrip(".")
    except (ValueError, KeyError, TypeError):
        return str(answer.reason).lower()


def _reason_of(error: Exception) -> str:
    """Return the message of a keystoneauth error, reduced to the operating system's error if it contains one."""
    text = " ".join(str(error).split())
    system = _SYSTEM.search(text)
    return (system[1] if system else _REQUEST.sub("", text)).rstrip(". ") or type(error).__name__


_SYSTEM = re.compile(r"\[Errno -?\d+\] ([^\"')]+)")
_REQUEST = re.compile(r" \(Request-ID: [^)]*\)")
