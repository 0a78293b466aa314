"""Issuing, validating and revoking tokens: opaque random strings, stored only as their SHA-256.

Roles and names are not stored with a token but looked up at each validation, so a token becomes invalid when its user,
project or role assignment is deleted.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import sqlalchemy as sa

from kilonova.core import clock, ids
from kilonova.core.errors import NotFound, Unauthenticated
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import delegation, grants
from kilonova.embedded.identity.model import Identity, Revocation, Scope, Token
from kilonova.embedded.identity.tables import ACCESS_RULES, CREDENTIALS, DOMAINS, PROJECTS, TOKENS, TRUSTS, USERS
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_SECRET_BYTES = 32
_T = TOKENS.table.c
_SELECT_EXPIRED = (
    sa.select(_T.id).where(_T.expires_at < sa.bindparam("before")).limit(sa.bindparam("most", type_=sa.Integer))
)
_COUNT = sa.select(sa.func.count()).where(_T.user_id == sa.bindparam("user", type_=sa.String))
_OLDEST = (
    sa.select(_T.id)
    .where(_T.user_id == sa.bindparam("user", type_=sa.String))
    .order_by(_T.issued_at)
    .limit(sa.bindparam("most", type_=sa.Integer))
)
_UNEXPIRED = _T.expires_at > sa.bindparam("now")
_DELETE_ALL = sa.delete(TOKENS.table)
_PURGE_SECONDS = 300.0
_DELETE_BATCH_SIZE = 500  # maximum tokens that one login deletes, because it blocks other writers


class BadCredentials(Unauthenticated):
    """Authentication failed. The message never reveals which credential was wrong."""

    code, message = "bad_credentials", "The request you have made requires authentication."


class TokenNotFound(NotFound):
    code, message = "token_not_found", "Could not find token."


def compute_token_id(secret: str) -> str:
    """Return the id of a token: the SHA-256 of its text, in hex."""
    return hashlib.sha256(secret.encode("utf-8", "surrogatepass")).hexdigest()


def issue(
    identity: Identity,
    user_id: str,
    scope: Scope,
    methods: tuple[str, ...],
    *,
    until: datetime | None = None,
    credential_id: str | None = None,
    audit_chain_id: str | None = None,
) -> tuple[str, Token]:
    """Create a token and return its secret, which is never stored, and the Token.

    It expires after the configured lifetime, or at `until` if that is earlier. Raises BadCredentials if the user may
    not use the scope, or TrustUnusable.
    """
    secret = ids.secret_bytes(_SECRET_BYTES).hex()
    now = clock.utcnow()
    expires = now + timedelta(seconds=identity.settings.token_expiration)
    row: Row = {
        "id": compute_token_id(secret),
        "user_id": user_id,
        "project_id": scope.project_id,
        "domain_id": scope.domain_id,
        "is_system": scope.system,
        "credential_id": credential_id,
        "trust_id": scope.trust_id,
        "audit_chain_id": audit_chain_id,
        "methods": list(methods),
        "audit_id": ids.secret_bytes(16).hex(),
        "issued_at": now,
        "expires_at": min(expires, until or expires),
    }
    generation = identity.cache.generation
    with identity.database.write() as connection:
        if scope.trust_id:
            _use_trust(connection, scope.trust_id, row)
        token = _assemble(connection, row)
        if token is None:
            raise BadCredentials
        _purge_expired(identity, connection, now)
        _evict_oldest(identity, connection, user_id)
        TOKENS.insert(connection, row)
    identity.cache.put(token, generation)
    return secret, token


def _use_trust(connection: Connection, trust_id: str, row: Row) -> None:
    """Count a new token's row as one use of its trust, and let it expire with the trust at the latest."""
    trust = delegation.find_usable(connection, trust_id, lock=True)
    if trust is None:
        raise BadCredentials
    if trust["trustee_user_id"] != row["user_id"]:
        raise delegation.TrustUnusable(reason="the user is not its trustee")
    delegation.list_delegated_roles(connection, trust)
    if trust["remaining_uses"] is not None:
        TRUSTS.update(connection, trust_id, {"remaining_uses": trust["remaining_uses"] - 1})
    row["expires_at"] = min(row["expires_at"], trust["expires_at"] or row["expires_at"])


def find(identity: Identity, secret: str, *, allow_expired: bool = False) -> Token | None:
    """Return the token with this secret, or None if it is not valid.

    allow_expired: also accept a token that expired within `allow_expired_window`, so that services can finish long
    operations.
    """
    key = compute_token_id(secret)
    token = identity.cache.get(key)
    if token is None:
        generation = identity.cache.generation
        with identity.database.read() as connection:
            row = TOKENS.get(connection, key)
            token = _assemble(connection, row) if row is not None else None
        if token is None:
            return None
        identity.cache.put(token, generation)
    grace = identity.settings.allow_expired_window if allow_expired else 0.0
    return token if clock.utcnow() < token.expires_at + timedelta(seconds=grace) else None


def get(identity: Identity, secret: str, *, allow_expired: bool = False) -> Token:
    """Return the valid token with this secret, or raise TokenNotFound."""
    token = find(identity, secret, allow_expired=allow_expired)
    if token is None:
        raise TokenNotFound
    return token


def revoke(identity: Identity, secret: str, *, cascade: bool = True) -> None:
    """Revoke one token immediately. Raises TokenNotFound if it does not exist.

    cascade: if it is the first token of an exchange, also revoke those that were obtained from it.
    """
    key = compute_token_id(secret)
    with identity.database.write() as connection:
        row = TOKENS.get(connection, key)
        if row is None or not TOKENS.delete(connection, key):
            raise TokenNotFound
        had_more = cascade and TOKENS.delete(connection, {"audit_chain_id": row["audit_id"]})
    identity.apply_revocation(Revocation(user_id=row["user_id"]) if had_more else Revocation(token=key, secret=secret))


def revoke_all(connection: Connection, **filters: Any) -> None:
    """Delete all tokens that match the given column values (`user_id`, `project_id` …).

    A user's tokens include those of the trusts that the user has given.
    The caller must call `Identity.apply_revocation` after the commit.
    """
    TOKENS.delete(connection, filters)
    if "user_id" in filters and (trusts := TRUSTS.find(connection, {"trustor_user_id": filters["user_id"]})):
        TOKENS.delete(connection, {"trust_id": [trust["id"] for trust in trusts]})


def has_any(connection: Connection, user_id: str) -> bool:
    """Return whether any token, expired or not, is stored for the user."""
    return bool(connection.execute(_COUNT, {"user": user_id}).scalar_one())


def export(database: Database) -> list[Row]:
    """Return all unexpired tokens, each with its user's domain and name, in the form that `restore` takes."""
    with database.read() as connection:
        names = _user_names(connection)
        rows = TOKENS.find(connection, None, _UNEXPIRED, now=clock.utcnow())
    return [{"token": row, "user": names[row["user_id"]]} for row in rows if row["user_id"] in names]


def restore(database: Database, exported: Iterable[Row]) -> None:
    """Replace all stored tokens with the result of an earlier `export`, skipping tokens of unknown users.

    This is used when a snapshot of the cloud is restored. Clients stay logged in, and revoked tokens stay revoked.

    A token's user must match by both id and name. With a fixed random seed, different snapshots can give the same id to
    different users.
    """
    with database.write() as connection:
        names = _user_names(connection)
        connection.execute(_DELETE_ALL)
        for row in exported:
            if names.get(row["token"]["user_id"]) == row["user"]:
                TOKENS.insert(connection, row["token"])


def _user_names(connection: Connection) -> dict[str, tuple[str, str]]:
    return {user["id"]: (user["domain_id"], user["name"]) for user in USERS.find(connection)}


def _assemble(connection: Connection, row: Row) -> Token | None:
    """Build the Token for a row; return None if its user, scope or roles are deleted or disabled."""
    user = USERS.get(connection, row["user_id"])
    user_domain = (
        _keep_if_enabled(DOMAINS.get(connection, user["domain_id"])) if _keep_if_enabled(user) and user else None
    )
    if user is None or user_domain is None:
        return None
    project = project_domain = domain = credential = None
    if row["project_id"]:
        project = _keep_if_enabled(PROJECTS.get(connection, row["project_id"]))
        project_domain = _keep_if_enabled(DOMAINS.get(connection, project["domain_id"])) if project else None
        if project_domain is None:
            return None
    if row["domain_id"]:
        domain = _keep_if_enabled(DOMAINS.get(connection, row["domain_id"]))
        if domain is None:
            return None
    roles = [] if row["trust_id"] else _list_roles(connection, row)
    if row["credential_id"]:
        credential = CREDENTIALS.get(connection, row["credential_id"])
        if credential is None:
            return None
        roles = [role for role in roles if role["id"] in set(credential["role_ids"])]
    if not roles and (project or domain or row["is_system"]) and not row["trust_id"]:
        return None
    token = Token(
        id=row["id"],
        user=user,
        user_domain=user_domain,
        project=project,
        project_domain=project_domain,
        domain=domain,
        system=bool(row["is_system"]),
        roles=tuple(roles),
        methods=tuple(row["methods"]),
        audit_id=row["audit_id"],
        issued_at=row["issued_at"],
        expires_at=row["expires_at"],
        credential=credential,
        access_rules=load_access_rules(connection, credential) if credential else None,
        audit_chain_id=row["audit_chain_id"],
    )
    return _apply_trust(connection, token, row["trust_id"]) if row["trust_id"] else token


def _apply_trust(connection: Connection, token: Token, trust_id: str) -> Token | None:
    """Return the trustee's token with the trust's roles and user, or None if the trust no longer allows it."""
    trust = TRUSTS.get(connection, trust_id)
    # With a fixed random seed, a restored snapshot can have another trust with the same id.
    if trust is None or (trust["trustee_user_id"], trust["project_id"]) != (token.user["id"], token.scope.project_id):
        return None
    try:
        token = replace(token, trust=trust, roles=tuple(delegation.list_delegated_roles(connection, trust)))
    except delegation.TrustUnusable:
        return None
    if not trust["impersonation"]:
        return token
    (trustor,) = USERS.find(connection, {"id": trust["trustor_user_id"]})
    return replace(token, user=trustor, user_domain=DOMAINS.find(connection, {"id": trustor["domain_id"]})[0])


def load_access_rules(connection: Connection, credential: Row) -> tuple[Row, ...] | None:
    """Return the access rules of an application credential as the API shows them, or None if it has none."""
    keys = credential["access_rule_ids"]
    if not keys:
        return None
    rules = sorted(ACCESS_RULES.find(connection, {"id": keys}), key=lambda rule: keys.index(rule["id"]))
    return tuple({name: value for name, value in rule.items() if name != "user_id"} for rule in rules)


def _list_roles(connection: Connection, row: Row) -> list[Row]:
    user_id = row["user_id"]
    if row["project_id"]:
        return grants.list_effective_roles(connection, user_id, "project", row["project_id"])
    if row["domain_id"]:
        return grants.list_effective_roles(connection, user_id, "domain", row["domain_id"])
    if row["is_system"]:
        return grants.list_effective_roles(connection, user_id, "system", grants.SYSTEM)
    return []


def _keep_if_enabled(row: Row | None) -> Row | None:
    return row if row is not None and row["enabled"] else None


def _purge_expired(identity: Identity, connection: Connection, now: datetime) -> None:
    """Delete a batch of tokens that expired longer than `allow_expired_window` ago; called at login."""
    if clock.monotonic() - identity.cache.purged_at < _PURGE_SECONDS:
        return
    before = now - timedelta(seconds=identity.settings.allow_expired_window)
    expired_ids = connection.execute(_SELECT_EXPIRED, {"before": before, "most": _DELETE_BATCH_SIZE}).scalars()
    TOKENS.delete(connection, {"id": expired_ids})
    if len(expired_ids) < _DELETE_BATCH_SIZE:
        identity.cache.purged_at = clock.monotonic()


def _evict_oldest(identity: Identity, connection: Connection, user_id: str) -> None:
    """Delete a user's oldest tokens if the per-user limit is reached; their holders must log in again."""
    if connection.execute(_COUNT, {"user": user_id}).scalar_one() >= identity.settings.tokens:
        batch_size = max(1, min(_DELETE_BATCH_SIZE, identity.settings.tokens // 10))
        TOKENS.delete(connection, {"id": connection.execute(_OLDEST, {"user": user_id, "most": batch_size}).scalars()})
