"""Core types of the identity service: settings, tokens, the token cache and revocation events."""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Callable, Sequence
from dataclasses import field
from datetime import datetime
from typing import Any

from kilonova.conf.settings import option
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.embedded.database_access import Row
from kilonova.embedded.identity.login_throttle import LoginThrottle
from kilonova.embedded.identity.passwords import Verifier
from kilonova.http import operation
from kilonova.sql.engine import Database

_CACHE_SECONDS = 30.0  # maximum staleness after a change by another process; local changes apply at once
_CACHE_SIZE = 4096


@dataclass(frozen=True)
class IdentitySettings:
    """Token lifetimes and per-user limits of the identity service.

    token_expiration: token lifetime in seconds.
    allow_expired_window: seconds after expiry during which a service may still validate a token.
    tokens: maximum stored tokens per user.
    application_credentials: maximum per user, or -1 for no limit.
    """

    token_expiration: float = 3600.0
    allow_expired_window: float = 172800.0
    tokens: int = 5000
    application_credentials: int = option("application_credential.user_limit")


@dataclass(frozen=True)
class Scope:
    """The scope of a token: a project, a domain, the system, or nothing (unscoped).

    trust_id: the trust through which the user has roles on the project.
    """

    project_id: str | None = None
    domain_id: str | None = None
    system: bool = False
    trust_id: str | None = None


@dataclass(frozen=True)
class Token:
    """A token with its user, scope and roles. `id` is the SHA-256 of the secret that the client holds."""

    id: str
    user: Row
    user_domain: Row
    project: Row | None
    project_domain: Row | None
    domain: Row | None
    system: bool
    roles: tuple[Row, ...]
    methods: tuple[str, ...]
    audit_id: str
    issued_at: datetime
    expires_at: datetime
    credential: Row | None
    access_rules: tuple[Row, ...] | None = None
    """The only requests that the token may make, or None if its application credential sets no such limit."""
    trust: Row | None = None
    """The trust that the token is scoped to. With impersonation, `user` is its trustor."""
    audit_chain_id: str | None = None
    """The audit id of the first token, if this one was obtained with another."""

    @property
    def scope(self) -> Scope:
        project_id, domain_id, trust_id = (
            row["id"] if row else None for row in (self.project, self.domain, self.trust)
        )
        return Scope(project_id, domain_id, self.system, trust_id)

    def has_role(self, name: str) -> bool:
        return any(role["name"] == name for role in self.roles)


@dataclass(frozen=True)
class Revocation:
    """A revocation event for one token (by its SHA-256), or for all tokens of a user or a project.

    If all fields are None, it covers all tokens. `secret` is the single token's text, for caches that are keyed by it.
    """

    token: str | None = None
    secret: str | None = field(default=None, repr=False)
    user_id: str | None = None
    project_id: str | None = None

    def covers(self, token: Token) -> bool:
        """Return whether this revocation may apply to the token. That of a trust depends on several users."""
        if self == Revocation() or (self.user_id is not None and token.trust is not None):
            return True
        project_id = token.project["id"] if token.project else None
        return (
            self.token == token.id
            or (self.user_id is not None and self.user_id == token.user["id"])
            or (self.project_id is not None and self.project_id == project_id)
        )


class TokenCache:
    """A cache of valid tokens. It rejects a token that was read from the database before the latest revocation."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._tokens: OrderedDict[str, tuple[Token, float]] = OrderedDict()
        self.generation = 0
        self.purged_at = clock.monotonic()  # when expired tokens were last removed from the database

    def get(self, key: str) -> Token | None:
        with self._lock:
            token, until = self._tokens.get(key, (None, 0.0))
        return token if until > clock.monotonic() else None

    def put(self, token: Token, generation: int) -> None:
        """Cache a token, unless a revocation has occurred since the token was read from the database.

        generation: the cache's revocation counter at the time of that read.
        """
        with self._lock:
            if generation == self.generation:
                self._tokens[token.id] = (token, clock.monotonic() + _CACHE_SECONDS)
                while len(self._tokens) > _CACHE_SIZE:
                    self._tokens.popitem(last=False)

    def drop(self, revocation: Revocation) -> None:
        with self._lock:
            self.generation += 1
            for key in [key for key, (token, _) in self._tokens.items() if revocation.covers(token)]:
                del self._tokens[key]


@dataclass(frozen=True)
class Identity:
    """The context of the identity service: database, settings and caches. One per process."""

    database: Database
    settings: IdentitySettings = IdentitySettings()
    verifier: Verifier = field(default_factory=Verifier)
    throttle: LoginThrottle = field(default_factory=LoginThrottle)
    cache: TokenCache = field(default_factory=TokenCache)
    _hooks: list[Callable[[Revocation], None]] = field(default_factory=list)

    def on_revoke(self, callback: Callable[[Revocation], None]) -> None:
        """Register a callback to run after each committed revocation or account change that affects tokens."""
        self._hooks.append(callback)

    def emit(self, revocations: Sequence[Revocation]) -> None:
        """Evict the tokens covered by the revocations from all caches of this process."""
        for revocation in revocations:
            self.apply_revocation(revocation)

    def apply_revocation(self, revocation: Revocation) -> None:
        """Evict the revoked tokens from all caches of this process. Call it after the commit."""
        self.cache.drop(revocation)
        for hook in self._hooks:
            hook(revocation)


Op = operation.Op[Identity, Any]
Request = operation.Request[Identity, Any]
"""Operations of the identity service, and the requests that their handlers take."""
