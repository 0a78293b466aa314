"""Queries for trusts: which are usable, the roles that they delegate, and their removal."""

from __future__ import annotations

from kilonova.core import clock
from kilonova.core.errors import Forbidden, NotFound
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity import grants
from kilonova.embedded.identity.tables import DOMAINS, ROLES, TOKENS, TRUSTS, USERS
from kilonova.sql.connection import Connection


class TrustNotFound(NotFound):
    code, message = "trust_not_found", "Could not find trust: {id}."


class TrustUnusable(Forbidden):
    code, message = "trust_unusable", "The trust cannot be used: {reason}."


def find_usable(connection: Connection, trust_id: str, *, lock: bool = False) -> Row | None:
    """Return a trust, or None if it does not exist, has expired or has no uses left."""
    trust = TRUSTS.get(connection, trust_id, lock=lock)
    if trust is None or trust["remaining_uses"] == 0:
        return None
    return trust if trust["expires_at"] is None or clock.utcnow() < trust["expires_at"] else None


def list_chain(connection: Connection, trust: Row) -> list[Row]:
    """Return a trust, followed by the trusts that it was redelegated from."""
    chain = [trust]
    while (key := chain[-1]["redelegated_trust_id"]) and (parent := TRUSTS.get(connection, key)):
        chain.append(parent)
    return chain


def is_user_enabled(connection: Connection, user: Row | None) -> bool:
    """Return whether a user exists, and both the user and the user's domain are enabled."""
    domain = DOMAINS.get(connection, user["domain_id"]) if user and user["enabled"] else None
    return bool(domain and domain["enabled"])


def check_intermediaries(connection: Connection, chain: list[Row]) -> None:
    """Raise TrustUnusable if a user who has redelegated the first trust of the chain is disabled."""
    if not all(is_user_enabled(connection, USERS.get(connection, link["trustee_user_id"])) for link in chain[1:]):
        raise TrustUnusable(reason="a user who has redelegated it is disabled")


def list_delegated_roles(connection: Connection, trust: Row) -> list[Row]:
    """Return the roles of a trust's tokens, including implied roles.

    Raises TrustUnusable if a trustor of the trust's chain is disabled or has lost one of the roles.
    """
    chain, roles = list_chain(connection, trust), ROLES.find(connection)
    check_intermediaries(connection, chain)
    for trustor_id in {link["trustor_user_id"] for link in chain}:
        if not is_user_enabled(connection, USERS.get(connection, trustor_id)):
            raise TrustUnusable(reason="its trustor is disabled")
        if not grants.list_held_role_ids(connection, trustor_id, trust["project_id"]) >= set(trust["role_ids"]):
            raise TrustUnusable(reason="its trustor no longer has all of its roles")
    return grants.expand_implied(trust["role_ids"], roles)


def remove_trusts(connection: Connection, where: Row) -> None:
    """Delete the matching trusts, the trusts that were redelegated from them, and the tokens of all these."""
    while keys := [trust["id"] for trust in TRUSTS.find(connection, where, lock=True)]:
        TOKENS.delete(connection, {"trust_id": keys})
        TRUSTS.delete(connection, {"id": keys})
        where = {"redelegated_trust_id": keys}
