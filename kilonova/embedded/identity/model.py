"""The context of the identity service: settings, tokens and their cache, and notifications of revocations."""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from kilonova.core import clock
from kilonova.embedded.identity.passwords import Verifier
from kilonova.embedded.identity.throttle import LoginThrottle
from kilonova.embedded.store import Row
from kilonova.http import op
from kilonova.sql.engine import Database

_CACHE_SECONDS = 30.0  # a bound for changes made by another process; this one's own are seen at once
_CACHE_SIZE = 4096


@dataclass(frozen=True)
class IdentitySettings:
    """Settings for all accounts.

    token_expiration: seconds for which a token holds. allow_expired_window: seconds after that for which a service may
    still look it up. tokens: how many of a user are kept. application_credentials: how many a user may have, or -1.
    """

    token_expiration: float = 3600.0
    allow_expired_window: float = 172800.0
    tokens: int = 5000
    application_credentials: int = 100


@dataclass(frozen=True)
class Scope:
    """The scope of a token: a project, a domain, the system, or nothing (unscoped)."""

    project_id: str | None = None
    domain_id: str | None = None
    system: bool = False


@dataclass(frozen=True)
class Token:
    """A token with its user, scope and roles. `id` is the SHA-256 of the text that the client has."""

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

    @property
    def scope(self) -> Scope:
        return Scope(
            self.project["id"] if self.project else None, self.domain["id"] if self.domain else None, self.system
        )

    def has_role(self, name: str) -> bool:
        return any(role["name"] == name for role in self.roles)


@dataclass(frozen=True)
class Revocation:
    """The end of tokens: of one (by its SHA-256), or of all tokens of a user or of a project.

    With everything None: all tokens. `secret` is the one token's text, for those who know it by that.
    """

    token: str | None = None
    secret: str | None = field(default=None, repr=False)
    user_id: str | None = None
    project_id: str | None = None

    def covers(self, token: Token) -> bool:
        """Return whether the token is one of those."""
        if self == Revocation():
            return True
        project_id = token.project["id"] if token.project else None
        return (
            self.token == token.id
            or (self.user_id is not None and self.user_id == token.user["id"])
            or (self.project_id is not None and self.project_id == project_id)
        )


class TokenCache:
    """A cache of valid tokens. A token that was read from the database before a revocation is not cached after it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._tokens: OrderedDict[str, tuple[Token, float]] = OrderedDict()
        self.generation = 0
        self.purged_at = clock.monotonic()  # when ended tokens were last removed from the database

    def get(self, key: str) -> Token | None:
        with self._lock:
            token, until = self._tokens.get(key, (None, 0.0))
        return token if until > clock.monotonic() else None

    def put(self, token: Token, generation: int) -> None:
        """Keep a token that was read from the database when the cache was of that generation."""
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
        """Call `callback` after the commit of each revocation, and of each change of an account that tokens show."""
        self._hooks.append(callback)

    def emit(self, revocations: Sequence[Revocation]) -> None:
        """Apply several revocations (see `revoked`)."""
        for revocation in revocations:
            self.revoked(revocation)

    def revoked(self, revocation: Revocation) -> None:
        """Remove these tokens from all caches of the process. Call it after the commit."""
        self.cache.drop(revocation)
        for hook in self._hooks:
            hook(revocation)


Op = op.Op[Identity, Any]
Request = op.Request[Identity, Any]
"""Operations of the identity service, and the requests that their handlers take."""
