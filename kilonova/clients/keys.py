"""Client for the key manager, usually Barbican, through castellan (the extra `keys`).

castellan is imported at its first use. A call is made with the user's token if the thread's context has one, because
Barbican's default policy shows a secret only to members of its project.
"""

from __future__ import annotations

import importlib.util
import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cached_property
from typing import Any, Final, TypeVar

from kilonova.clients.auth import CredentialsUnusable, ServiceAccount
from kilonova.clients.rest import EndpointNotFound, RemoteUnavailable
from kilonova.core import context, ids
from kilonova.core.errors import Invalid

LOG = logging.getLogger(__name__)

T = TypeVar("T")

NOT_INSTALLED: Final = "the host lacks the libraries castellan and cursive (the extra `keys`)"
NO_TOKEN: Final = "the operation has no user's token, because no user started it or [DEFAULT] password_keys is not set"

_TIMEOUT: Final = 60.0


class KeyUnreadable(Invalid):
    """The key manager does not have a secret, or does not accept the request. Retrying would not help."""

    code, message = "key_unreadable", "{reason}"


class KeyMissing(KeyUnreadable):
    """The key manager does not have a secret."""


class KeyForbidden(KeyUnreadable):
    """The key manager does not allow the caller to use a secret."""


def is_installed() -> bool:
    """Return whether the libraries of the extra `keys` are installed, without importing them."""
    return all(importlib.util.find_spec(name) is not None for name in ("castellan", "cursive"))


class KeyManager:
    """The key manager that `[key_manager]` and `[barbican]` configure.

    get_account: returns the service user's tokens and catalog.
    Methods raise KeyUnreadable, and RemoteUnavailable if the key manager or Keystone is unreachable.
    """

    def __init__(self, conf: Any, get_account: Callable[[], ServiceAccount]) -> None:
        self._conf, self._get_account = conf, get_account

    def exists(self) -> bool:
        """Return whether the cloud has a key manager: one is configured, or Barbican is in the service catalog."""
        if self._backend and "barbican" not in self._conf.key_manager.backend:  # loading it registers the options
            return True
        try:
            self._find_endpoint()
        except KeyUnreadable:
            return False
        return True

    def check_access(self) -> None:
        """Ask as the service user for a secret that does not exist, which tests the endpoint and the token."""
        from castellan.common.exception import ManagedObjectNotFoundError

        def get_missing(ctx: Any) -> None:
            with suppress(ManagedObjectNotFoundError):
                self._backend.get(ctx, ids.new_uuid())

        self._call("its API", None, get_missing)

    def read(self, secret: str, *, public: bool = False) -> bytes:
        """Return a secret's payload, read as the user. A certificate is returned in DER.

        The service user reads it instead if there is no token, or if an administrator is refused.
        public: also if another user is refused.
        """
        ctx = context.current()
        if ctx is not None and ctx.auth_token:
            try:
                return self._read(secret, ctx.auth_token)
            except KeyForbidden:
                if not (public or ctx.is_admin):
                    raise
            try:
                return self.read_own(secret)
            except KeyForbidden as error:
                raise KeyForbidden(reason=f"{error.details['reason']}, and has refused the user too") from None
        return self.read_own(secret)

    def read_own(self, secret: str) -> bytes:
        """Return a secret's payload, read as the service user."""
        return self._read(secret, None)

    def store(self, name: str, passphrase: bytes, token: str | None) -> str:
        """Store a passphrase in the token's project, or else in the service user's. Returns the secret's id."""
        from castellan.common.objects.passphrase import Passphrase

        return str(
            self._call("a new secret", token, lambda ctx: self._backend.store(ctx, Passphrase(passphrase, name)))
        )

    def delete(self, secret: str) -> None:
        """Delete a secret as the service user, if it exists."""
        try:
            self._call(f"secret {secret}", None, lambda ctx: self._backend.delete(ctx, secret))
        except KeyMissing:
            LOG.debug("Secret %s was already deleted", secret)

    def _read(self, secret: str, token: str | None) -> bytes:
        if not ids.is_uuid_like(secret):  # the library would accept a URL, or a path within Barbican
            raise KeyMissing(reason=f"{secret!r} is not the UUID of a secret")
        payload = self._call(f"secret {secret}", token, lambda ctx: self._backend.get(ctx, secret).get_encoded())
        if not payload:
            raise KeyUnreadable(reason=f"secret {secret} has no payload")
        return payload.encode() if isinstance(payload, str) else bytes(payload)

    @cached_property
    def _backend(self) -> Any:
        from castellan import key_manager

        for name in ("keystoneauth.session", "keystoneauth.request", "keystoneauth.body"):
            logging.getLogger(name).addFilter(_has_no_payload)
        self._conf.register_opts(key_manager.key_manager_opts, group="key_manager")
        if self._conf.key_manager.backend.endswith("ConfKeyManager"):  # Nova's class; castellan knows `fixed_key` too
            self._conf.set_override("backend", "barbican", group="key_manager")
        try:
            return key_manager.API(self._conf)
        except (ImportError, ValueError) as error:
            raise KeyUnreadable(reason=f"the host's [key_manager] backend cannot be loaded: {error}") from error

    def _find_endpoint(self) -> str:
        options = self._conf.barbican
        try:
            return str(options.barbican_endpoint or "") or self._get_account().endpoint(
                ("key-manager",), (options.barbican_endpoint_type,), options.barbican_region_name, None
            )
        except (EndpointNotFound, CredentialsUnusable) as error:
            raise KeyUnreadable(reason="the service catalog has no key manager") from error

    def _call(self, subject: str, token: str | None, call: Callable[[Any], T]) -> T:
        """Call castellan with a context that authenticates with `token`, or else as the service user."""

        def get_headers() -> Mapping[str, str]:
            own = self._get_account().headers()["X-Auth-Token"]
            return {"X-Auth-Token": token or own, "X-Service-Token": own}

        ctx = context.Context(overwrite=False)
        ctx.get_auth_plugin = lambda: _build_plugin(self._conf.barbican, self._find_endpoint, get_headers)
        try:
            return call(ctx)
        except Exception as error:
            raise _translate(error, subject, "the user" if token else "the compute service") from None


def _build_plugin(options: Any, get_endpoint: Callable[[], str], get_headers: Callable[[], Mapping[str, str]]) -> Any:
    """Return a keystoneauth plugin that sends tokens as they are, since an expired one cannot be exchanged."""
    from keystoneauth1.plugin import BaseAuthPlugin

    class Plugin(BaseAuthPlugin):  # type: ignore[misc]
        def get_endpoint(self, session: Any, **_: Any) -> str:
            self._configure(session)
            return get_endpoint()

        def get_headers(self, session: Any, **_: Any) -> dict[str, str]:
            self._configure(session)
            return dict(get_headers())

        def _configure(self, session: Any) -> None:
            """Apply the connection options, which castellan declares but does not use."""
            session.timeout = options.timeout or _TIMEOUT
            session.verify = session.verify and not options.insecure and (options.cafile or session.verify)
            session.cert = (options.certfile, options.keyfile) if options.keyfile else options.certfile

    return Plugin()


def _translate(error: Exception, subject: str, caller: str) -> Exception:
    """Convert castellan's error, which has the HTTP status only in the exception that it replaces."""
    chain: list[BaseException] = [error]
    while (cause := chain[-1].__context__) is not None:
        chain.append(cause)
    if own := next((item for item in chain if isinstance(item, KeyUnreadable | RemoteUnavailable)), None):
        return own
    statuses = (getattr(item, "status_code", None) or getattr(item, "http_status", None) for item in chain)
    status = next(filter(None, statuses), None)
    if status == 404 or type(error).__name__ == "ManagedObjectNotFoundError":
        return KeyMissing(reason=f"the key manager does not have {subject}")
    if status == 401 or any(type(item).__name__ == "HTTPAuthError" for item in chain):  # that one has no status
        return KeyForbidden(reason=f"the key manager does not accept the token of {caller}")
    if status == 403:
        return KeyForbidden(reason=f"the key manager denies {caller} access to {subject}")
    if status and status < 500:
        return KeyUnreadable(reason=f"the key manager rejects the request for {subject} with HTTP {status}")
    if isinstance(error, ValueError):
        return KeyUnreadable(reason=f"{subject} is malformed")
    LOG.warning("The key manager failed for %s: %s", subject, error)
    return RemoteUnavailable(service="key-manager", reason=f"HTTP {status}" if status else "no response")


def _has_no_payload(record: logging.LogRecord) -> bool:
    """Filter out keystoneauth's debug record of a request that stores a secret."""
    return '"payload"' not in record.getMessage()
