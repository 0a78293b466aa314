"""The base classes of all errors: nine kinds, each with its HTTP status.

A specific error subclasses one kind, sets a code and a message, and is defined in its resource's module. `http` turns
errors into responses; an API operation (`Op`) may override the status.
"""

from __future__ import annotations

from typing import Any, ClassVar


class KilonovaError(Exception):
    """An error whose text may be shown to users and other services.

    message: a format string for the keyword details.
    code: a stable identifier for programs.
    status: the kind's HTTP status. Details are sent over the bus (`bus.codec`), so they must be strings, numbers, lists
        or maps.
    """

    status: ClassVar[int] = 500
    code: ClassVar[str] = "internal"
    message: ClassVar[str] = "An unexpected condition was met."

    def __init__(self, text: str | None = None, /, **details: Any) -> None:
        self.details = details
        self.text = text if text is not None else self.message.format_map(details)
        super().__init__(self.text)

    @property
    def retry_after(self) -> int | None:
        """Seconds after which a retry may succeed, for the Retry-After header; None if unknown."""
        return None


class Invalid(KilonovaError):
    """The request is malformed or contradicts itself: 400."""

    status, code, message = 400, "invalid", "The request is not valid."


class Unauthenticated(KilonovaError):
    """The request has no valid token: 401."""

    status, code, message = 401, "unauthenticated", "The request needs a valid token."


class Forbidden(KilonovaError):
    """The caller lacks the permission: 403."""

    status, code, message = 403, "forbidden", "You are not allowed to do this."


class OverQuota(KilonovaError):
    """The request would exceed a quota: 403. The message names the quota."""

    status, code, message = 403, "over_quota", "The quota is exceeded."


class NotFound(KilonovaError):
    """The resource does not exist, or the caller may not see it: 404."""

    status, code, message = 404, "not_found", "The resource could not be found."


class Conflict(KilonovaError):
    """The request is valid, but not in the resource's present state: 409."""

    status, code, message = 409, "conflict", "The request conflicts with the state of the resource."


class Gone(KilonovaError):
    """The operation has been removed: 410."""

    status, code, message = 410, "gone", "This operation has been removed."


class Unsupported(KilonovaError):
    """The driver or the deployment does not support the operation: 501."""

    status, code, message = 501, "unsupported", "This deployment does not support the operation."


class Unavailable(KilonovaError):
    """A required service is unreachable: 503.

    is_outage: the service may be restarting or failing over, so every operation responds with 503 and Retry-After.
    """

    status, code, message = 503, "unavailable", "A service that is needed does not answer."
    is_outage = False


class TryAgain(Unavailable):
    """A temporary fault of this machine (no disk space, no memory, a locked database): 503 with Retry-After."""

    code, message = "try_again", "This is not possible at the moment; try again soon."


KINDS: tuple[type[KilonovaError], ...] = (
    Invalid, Unauthenticated, Forbidden, OverQuota, NotFound, Conflict, Gone, Unsupported, Unavailable,
)  # fmt: skip


def kind_of(error: KilonovaError) -> type[KilonovaError]:
    """Return the error's base class from KINDS (Invalid, NotFound ...), or KilonovaError if it has none."""
    return next((kind for kind in KINDS if isinstance(error, kind)), KilonovaError)
