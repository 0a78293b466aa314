"""Authentication with a password, a token or an application credential, and the choice of the scope.

Every failure is the same BadCredentials, so that it does not tell which accounts exist. Only an incomplete body is
Invalid.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import Any

from kilonova.core import clock
from kilonova.core.errors import Invalid
from kilonova.embedded.identity import grants, tokens
from kilonova.embedded.identity.model import Identity, Scope, Token
from kilonova.embedded.identity.tables import CREDENTIALS, DOMAINS, PROJECTS, USERS
from kilonova.embedded.identity.throttle import Account, user_account
from kilonova.embedded.identity.tokens import BadCredentials
from kilonova.embedded.store import Row
from kilonova.sql.connection import Connection


class LoginIncomplete(Invalid):
    code, message = "login_incomplete", "Expecting to find {what} in the login request."


@dataclass(frozen=True)
class Subject:
    """The user who logged in, by which methods, and the scope and end that a token or credential is bound to."""

    user: Row
    methods: tuple[str, ...]
    bound: Scope | None = None
    until: datetime | None = None
    credential_id: str | None = None


def login(identity: Identity, auth: dict[str, Any], client: str | None) -> tuple[str, Token]:
    """A new token for the `auth` member of a login body. client: the address it comes from, None for this process.

    Raises BadCredentials, LoginIncomplete and TooManyWrongPasswords.
    """
    with identity.database.read() as connection:
        subject = _authenticate(identity, connection, auth["identity"], client)
        scope = _scope(connection, subject, auth.get("scope"))
    return tokens.issue(
        identity, subject.user["id"], scope, subject.methods, until=subject.until, credential_id=subject.credential_id
    )


def _authenticate(identity: Identity, connection: Connection, how: dict[str, Any], client: str | None) -> Subject:
    subjects = []
    for method in dict.fromkeys(how["methods"]):
        if method not in _METHODS:
            raise BadCredentials
        if method not in how:
            raise LoginIncomplete(what=method)
        subjects.append(_METHODS[method](identity, connection, how[method], client))
    if not subjects or len({subject.user["id"] for subject in subjects}) != 1:
        raise BadCredentials
    methods = tuple(dict.fromkeys(method for subject in subjects for method in subject.methods))
    # With several means, the one that is bound to a scope or a time binds the whole.
    first = next((subject for subject in subjects if subject.bound), subjects[0])
    ends = [subject.until for subject in subjects if subject.until]
    return Subject(first.user, methods, first.bound, min(ends, default=None), first.credential_id)


def _password(identity: Identity, connection: Connection, how: dict[str, Any], client: str | None) -> Subject:
    given = how.get("user")
    if not isinstance(given, dict) or not isinstance(given.get("password"), str):
        raise LoginIncomplete(what="user and password")
    user, account = _user(connection, given)
    hashed = user["password_hash"] if user and _may_log_in(connection, user) else None
    right = identity.throttle.check(client, account, lambda: identity.verifier.matches(given["password"], hashed))
    if user is None or not right:
        raise BadCredentials
    return Subject(user, ("password",))


def _may_log_in(connection: Connection, user: Row) -> bool:
    """Return whether user and domain are enabled.

    Otherwise every password counts as wrong, so that none can be tried.
    """
    domain = DOMAINS.get(connection, user["domain_id"])
    return bool(user["enabled"] and domain and domain["enabled"])


def _token(identity: Identity, connection: Connection, how: dict[str, Any], _client: str | None) -> Subject:
    if not isinstance(how.get("id"), str):
        raise LoginIncomplete(what="the id of the token")
    token = tokens.find(identity, how["id"])
    if token is None:
        raise BadCredentials
    bound = token.scope if token.credential else None
    credential_id = token.credential["id"] if token.credential else None
    methods = tuple(dict.fromkeys(("token", *token.methods)))
    return Subject(token.user, methods, bound, token.expires_at, credential_id)


def _application_credential(
    identity: Identity, connection: Connection, how: dict[str, Any], client: str | None
) -> Subject:
    if not isinstance(how.get("secret"), str):
        raise LoginIncomplete(what="the secret of the application credential")
    credential, account = _credential(connection, how)
    hashed = credential["secret_hash"] if credential else None
    right = identity.throttle.check(client, account, lambda: identity.verifier.matches(how["secret"], hashed))
    user = USERS.get(connection, credential["user_id"]) if credential else None
    if credential is None or user is None or not right:
        raise BadCredentials
    if credential["expires_at"] is not None and credential["expires_at"] <= clock.utcnow():
        raise BadCredentials
    scope = Scope(project_id=credential["project_id"])
    return Subject(user, ("application_credential",), scope, credential["expires_at"], credential["id"])


def _credential(connection: Connection, how: dict[str, Any]) -> tuple[Row | None, Account]:
    """Return the application credential that a login names, and the account for which wrong secrets are counted."""
    if isinstance(how.get("id"), str):
        found = CREDENTIALS.get(connection, how["id"])
        return found, Account(("application credential", how["id"]), known=found is not None)
    if not isinstance(how.get("name"), str) or not isinstance(how.get("user"), dict):
        raise LoginIncomplete(what="the id, or the name and user, of the application credential")
    owner, account = _user(connection, how["user"])
    where = {"user_id": owner["id"] if owner else "", "name": how["name"]}
    found = next(iter(CREDENTIALS.find(connection, where)), None)
    if found is None:
        return None, Account((*account.key, how["name"]), known=False)
    return found, Account(("application credential", found["id"]), known=True)


_METHODS = {"password": _password, "token": _token, "application_credential": _application_credential}


def _user(connection: Connection, given: dict[str, Any]) -> tuple[Row | None, Account]:
    """The user that a login names, and the account for which wrong passwords are counted, also for nobody's name."""
    if isinstance(given.get("id"), str):
        found = USERS.get(connection, given["id"])
        return found, user_account(given["id"], known=found is not None)
    if not isinstance(given.get("name"), str):
        raise LoginIncomplete(what="the id or name of the user")
    domain = _domain(connection, given.get("domain"), "the domain of the user")
    where = {"domain_id": domain["id"] if domain else "", "name": given["name"]}
    found = next(iter(USERS.find(connection, where)), None)
    if found is None:
        place = domain["id"] if domain else repr(given["domain"])
        return None, Account(("user", place, given["name"]), known=False)
    return found, user_account(found["id"])


def _domain(connection: Connection, given: Any, what: str) -> Row | None:
    if isinstance(given, dict) and isinstance(given.get("id"), str):
        return DOMAINS.get(connection, given["id"])
    if isinstance(given, dict) and isinstance(given.get("name"), str):
        return next(iter(DOMAINS.find(connection, {"name": given["name"]})), None)
    raise LoginIncomplete(what=what)


def _scope(connection: Connection, subject: Subject, wanted: Any) -> Scope:
    scope = _wanted(connection, subject, wanted)
    if subject.bound is not None:
        if wanted is not None and scope != subject.bound:
            raise BadCredentials
        return subject.bound
    return scope


def _wanted(connection: Connection, subject: Subject, wanted: Any) -> Scope:
    if wanted is None:
        return _default_scope(connection, subject.user)
    if wanted == "unscoped":
        return Scope()
    if not isinstance(wanted, dict) or len(wanted) != 1:
        raise LoginIncomplete(what="exactly one of project, domain, system")
    if "unscoped" in wanted:
        return Scope()
    if "system" in wanted:
        if wanted["system"] != {"all": True}:
            raise LoginIncomplete(what="system: {all: true}")
        return Scope(system=True)
    if "domain" in wanted:
        domain = _domain(connection, wanted["domain"], "the id or name of the domain")
        if domain is None:
            raise BadCredentials
        return Scope(domain_id=domain["id"])
    if "project" in wanted:
        return _project(connection, wanted["project"])
    raise LoginIncomplete(what="project, domain or system")


def _project(connection: Connection, given: Any) -> Scope:
    if isinstance(given, dict) and isinstance(given.get("id"), str):
        return Scope(project_id=given["id"])
    if not isinstance(given, dict) or not isinstance(given.get("name"), str):
        raise LoginIncomplete(what="the id or name of the project")
    domain = _domain(connection, given.get("domain"), "the domain of the project")
    where = {"domain_id": domain["id"] if domain else "", "name": given["name"]}
    found = next(iter(PROJECTS.find(connection, where)), None)
    if found is None:
        raise BadCredentials
    return Scope(project_id=found["id"])


def _default_scope(connection: Connection, user: Row) -> Scope:
    """Return the user's default project where the user has a role on it, else unscoped."""
    project_id = user["default_project_id"]
    if project_id and grants.effective(connection, user["id"], "project", project_id):
        project = PROJECTS.get(connection, project_id)
        if project is not None and project["enabled"]:
            return Scope(project_id=project_id)
    return Scope()
