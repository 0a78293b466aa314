"""Login with a password, a token or an application credential, and selection of the token's scope.

A name has precedence over an id. Every wrong password or name raises the same BadCredentials, so that it does not
reveal which accounts exist.
"""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime
from typing import Any

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Forbidden, Invalid, Unauthenticated
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import delegation, grants, tokens
from kilonova.embedded.identity.api_conventions import ResourceNotFound
from kilonova.embedded.identity.login_throttle import Account, user_account
from kilonova.embedded.identity.model import Identity, Scope, Token
from kilonova.embedded.identity.options import get_options
from kilonova.embedded.identity.tables import CREDENTIALS, DOMAINS, PROJECTS, USERS
from kilonova.embedded.identity.tokens import BadCredentials
from kilonova.sql.connection import Connection

_SCOPES = ("project", "domain", "system", "OS-TRUST:trust", "unscoped")


class LoginIncomplete(Invalid):
    code, message = "login_incomplete", "Expecting to find {what} in the login request."


class ScopeNotAllowed(Unauthenticated):
    code = "scope_not_allowed"
    message = "Error authenticating with application credential: Application credentials cannot request a scope."


class TokenExchangeForbidden(Forbidden):
    code, message = "token_exchange_forbidden", "A token {kind} cannot be exchanged for {other}."


class MethodsInsufficient(Unauthenticated):
    code, message = "methods_insufficient", "The user's multi-factor rules require these methods: {required}."


@dataclass(frozen=True)
class Subject:
    """An authenticated user, with the methods used and any scope or expiry that the credential imposes."""

    user: Row
    methods: tuple[str, ...]
    bound: Scope | None = None
    until: datetime | None = None
    credential_id: str | None = None
    from_system: bool = False
    audit_chain_id: str | None = None


def login(identity: Identity, auth: dict[str, Any], client: str | None) -> tuple[str, Token]:
    """Authenticate the `auth` object of a login request and return the new token's secret and Token.

    client: the client's IP address, or None for an in-process call. Raises BadCredentials, LoginIncomplete,
    MethodsInsufficient, ScopeNotAllowed, TokenExchangeForbidden or TooManyWrongPasswords.
    """
    if "application_credential" in auth["identity"]["methods"] and "scope" in auth:
        raise ScopeNotAllowed
    with identity.database.read() as connection:
        subject = _authenticate(identity, connection, auth["identity"], client)
        _check_multi_factor_rules(subject)
        scope = _select_scope(connection, subject, auth.get("scope"))
    return tokens.issue(
        identity,
        subject.user["id"],
        scope,
        subject.methods,
        until=subject.until,
        credential_id=subject.credential_id,
        audit_chain_id=subject.audit_chain_id,
    )


def _authenticate(identity: Identity, connection: Connection, payload: dict[str, Any], client: str | None) -> Subject:
    subjects = []
    if missing := set(payload["methods"]) - payload.keys():
        raise LoginIncomplete(what=min(missing))
    for method in dict.fromkeys(payload["methods"]):
        if method not in _METHODS:
            raise BadCredentials
        subjects.append(_METHODS[method](identity, connection, payload[method], client))
    if not subjects or len({subject.user["id"] for subject in subjects}) != 1:
        raise BadCredentials
    methods = tuple(dict.fromkeys(method for subject in subjects for method in subject.methods))
    # With several methods, a scope or expiry that one of them imposes applies to the new token.
    first = next((subject for subject in subjects if subject.bound), subjects[0])
    expiries = [subject.until for subject in subjects if subject.until]
    from_system = any(subject.from_system for subject in subjects)
    chain = next(filter(None, (subject.audit_chain_id for subject in subjects)), None)
    return replace(
        first, methods=methods, until=min(expiries, default=None), from_system=from_system, audit_chain_id=chain
    )


def _check_multi_factor_rules(subject: Subject) -> None:
    """Raise MethodsInsufficient unless the login used all methods of one of the user's rules.

    As in Keystone, methods that it lacks by default, such as `totp`, are dropped from the rules.
    """
    options = get_options(subject.user)
    rules = [known for rule in options.get("multi_factor_auth_rules", ()) if (known := _KEYSTONE_METHODS & set(rule))]
    applies = rules and options.get("multi_factor_auth_enabled", True)
    if applies and not any(rule.issubset(subject.methods) for rule in rules):
        raise MethodsInsufficient(required=", or ".join(" and ".join(sorted(rule)) for rule in rules))


def _authenticate_password(
    identity: Identity, connection: Connection, payload: dict[str, Any], client: str | None
) -> Subject:
    reference = payload.get("user")
    if reference is None:
        raise LoginIncomplete(what="the user")
    user, account = _find_user(connection, reference)
    # Even the right password of a disabled account is treated as wrong, so that nobody can guess it.
    hashed = (
        user["password_hash"]
        if user and "password" in reference and delegation.is_user_enabled(connection, user)
        else None
    )
    exempt = user is not None and get_options(user).get("ignore_lockout_failure_attempts")
    is_valid = identity.throttle.check(
        None if exempt else client, account, lambda: identity.verifier.matches(reference.get("password", ""), hashed)
    )
    if user is None or not is_valid:
        raise BadCredentials
    return Subject(user, ("password",))


def _authenticate_token(
    identity: Identity, connection: Connection, payload: dict[str, Any], _client: str | None
) -> Subject:
    token = tokens.get(identity, payload["id"])
    if token.credential:
        raise TokenExchangeForbidden(kind="from an application credential", other="another token")
    if token.trust:
        raise TokenExchangeForbidden(kind="for a trust", other="another token")
    methods = tuple(dict.fromkeys(("token", *token.methods)))
    chain = token.audit_chain_id or token.audit_id
    return Subject(token.user, methods, until=token.expires_at, from_system=token.system, audit_chain_id=chain)


def _authenticate_credential(
    identity: Identity, connection: Connection, payload: dict[str, Any], client: str | None
) -> Subject:
    credential, account = _find_credential(connection, payload)
    hashed, secret = credential["secret_hash"] if credential else None, payload.get("secret", "")
    is_valid = identity.throttle.check(client, account, lambda: identity.verifier.matches(secret, hashed))
    if credential is None and payload.get("id"):
        raise ResourceNotFound(name="application credential", id=payload["id"])
    user = USERS.get(connection, credential["user_id"]) if credential else None
    if credential is None or user is None or not is_valid:
        raise BadCredentials
    if credential["expires_at"] is not None and credential["expires_at"] <= clock.utcnow():
        raise BadCredentials
    scope = Scope(project_id=credential["project_id"])
    return Subject(user, ("application_credential",), scope, credential["expires_at"], credential["id"])


def _find_credential(connection: Connection, payload: dict[str, Any]) -> tuple[Row | None, Account]:
    """Look up the application credential of a login request.

    Returns the credential (or None), and the key under which the login rate limiter counts failures for it.
    """
    if payload.get("id"):
        credential = CREDENTIALS.get(connection, payload["id"])
        return credential, Account(("application credential", payload["id"]), known=credential is not None)
    if not payload.get("name") or not payload.get("user"):
        raise LoginIncomplete(what="the id, or the name and user, of the application credential")
    owner, account = _find_user(connection, payload["user"])
    where = {"user_id": owner["id"] if owner else "", "name": payload["name"]}
    credential = next(iter(CREDENTIALS.find(connection, where)), None)
    if credential is None:
        return None, Account((*account.key, payload["name"]), known=False)
    return credential, Account(("application credential", credential["id"]), known=True)


_METHODS = {
    "password": _authenticate_password,
    "token": _authenticate_token,
    "application_credential": _authenticate_credential,
}
_KEYSTONE_METHODS = {*_METHODS, "external", "mapped", "oauth1"}


def _find_user(connection: Connection, reference: dict[str, Any]) -> tuple[Row | None, Account]:
    """Look up the user of a login request.

    Returns the user (or None), and the key under which the login rate limiter counts wrong passwords. They are counted
    for unknown user names too.
    """
    if reference.get("id") and not reference.get("name"):
        user = USERS.get(connection, reference["id"])
        return user, user_account(reference["id"], known=user is not None)
    if not reference.get("name"):
        raise LoginIncomplete(what="the id or name of the user")
    domain = _find_domain(connection, reference.get("domain"), "the domain of the user")
    where = {"domain_id": domain["id"] if domain else "", "name": reference["name"]}
    user = next(iter(USERS.find(connection, where)), None)
    if user is None:
        domain_key = domain["id"] if domain else repr(reference["domain"])
        return None, Account(("user", domain_key, reference["name"]), known=False)
    return user, user_account(user["id"])


def _find_domain(connection: Connection, reference: Row | None, what: str) -> Row | None:
    if reference and reference.get("name"):
        return next(iter(DOMAINS.find(connection, {"name": reference["name"]})), None)
    if reference and reference.get("id"):
        return DOMAINS.get(connection, reference["id"])
    raise LoginIncomplete(what=what)


def _select_scope(connection: Connection, subject: Subject, requested: Any) -> Scope:
    if subject.from_system and isinstance(requested, dict) and requested.keys() & {"project", "domain"}:
        raise TokenExchangeForbidden(kind="for the system", other="one for a project or domain")
    return subject.bound or _parse_scope(connection, subject, requested)


def _parse_scope(connection: Connection, subject: Subject, requested: Any) -> Scope:
    if requested is None:
        return _get_default_scope(connection, subject.user)
    if requested == "unscoped":
        return Scope()
    kinds = [kind for kind in _SCOPES if kind in requested]
    if len(kinds) != 1:
        raise LoginIncomplete(what=f"exactly one of {', '.join(_SCOPES)}")
    if kinds[0] in ("unscoped", "system"):
        return Scope(system=kinds[0] == "system")
    if kinds[0] == "domain":
        domain = _find_domain(connection, requested["domain"], "the id or name of the domain")
        if domain is None:
            raise BadCredentials
        return Scope(domain_id=domain["id"])
    parse = _parse_project_scope if kinds[0] == "project" else _parse_trust_scope
    return parse(connection, requested[kinds[0]])


def _parse_trust_scope(connection: Connection, reference: Row) -> Scope:
    if not reference.get("id"):
        raise LoginIncomplete(what="the id of the trust")
    trust = delegation.find_usable(connection, reference["id"])
    if trust is None:
        raise BadCredentials
    if trust["project_id"] is None:
        raise ResourceNotFound(name="project", id="the trust has none")
    return Scope(project_id=trust["project_id"], trust_id=trust["id"])


def _parse_project_scope(connection: Connection, reference: Row) -> Scope:
    if reference.get("id") and not reference.get("name"):
        return Scope(project_id=reference["id"])
    if not reference.get("name"):
        raise LoginIncomplete(what="the id or name of the project")
    domain = _find_domain(connection, reference.get("domain"), "the domain of the project")
    where = {"domain_id": domain["id"] if domain else "", "name": reference["name"]}
    project = next(iter(PROJECTS.find(connection, where)), None)
    if project is None:
        raise BadCredentials
    return Scope(project_id=project["id"])


def _get_default_scope(connection: Connection, user: Row) -> Scope:
    """Return the scope of the user's default project if it is enabled and the user has a role on it.

    Otherwise the token is unscoped.
    """
    project_id = user["default_project_id"]
    if project_id and grants.list_effective_roles(connection, user["id"], "project", project_id):
        project = PROJECTS.get(connection, project_id)
        if (
            project is not None
            and project["enabled"]
            and DOMAINS.any(connection, {"id": project["domain_id"], "enabled": True})
        ):
            return Scope(project_id=project_id)
    return Scope()
