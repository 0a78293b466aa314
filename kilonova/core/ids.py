"""Generation of identifiers, passwords and random numbers.

A simulation can seed the generator for itself and the threads that it starts. A running cloud is seeded through
`core.seeded_random`.
"""

from __future__ import annotations

import base64
import random
import re
import secrets
import string
import uuid
from collections.abc import Sequence
from contextvars import ContextVar
from typing import TypeVar

from kilonova.core import seeded_random

T = TypeVar("T")


_SYSTEM = random.SystemRandom()
_seeded: ContextVar[random.Random | None] = ContextVar("random", default=None)

_REQUEST_ID = re.compile(r"^req-[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$")
_WHOLE_NUMBER = re.compile(r"\A-?[0-9]+\Z")
_ALPHABET = string.ascii_lowercase + string.digits


def seed(value: int | None) -> None:
    """Seed the random generator of this thread and its future child threads; None restores the system's generator."""
    _seeded.set(None if value is None else random.Random(value))


def _get_generator(purpose: seeded_random.Purpose) -> random.Random:
    return seeded_random.get_generator(purpose) or _seeded.get() or _SYSTEM


def _generate_uuid(purpose: seeded_random.Purpose) -> str:
    return str(uuid.UUID(int=_get_generator(purpose).getrandbits(128), version=4))


def new_uuid() -> str:
    """Return a random UUID, lower-case with hyphens."""
    return _generate_uuid("id")


def new_hex() -> str:
    """Return a random UUID as 32 hex digits, as Keystone's ids are."""
    return new_uuid().replace("-", "")


def new_request_id() -> str:
    """Return a new request id of the form `req-<uuid>`."""
    return f"req-{_generate_uuid('request id')}"


def derived_uuid(namespace: str, name: str) -> str:
    """Return the UUID (version 5) of a name in a namespace: equal arguments give equal UUIDs."""
    return str(uuid.uuid5(uuid.UUID(namespace), name))


def new_reservation_id() -> str:
    """Return a new reservation id: `r-` and eight lower-case letters or digits, as in Nova."""
    return "r-" + "".join(_get_generator("id").choices(_ALPHABET, k=8))


def new_password(length: int = 12) -> str:
    """Return a password of letters and digits, from the system's secure generator even after `seed`."""
    return "".join(secrets.choice(string.ascii_letters + string.digits) for _ in range(length))


def new_server_password(length: int) -> str:
    """Generate a server's admin password: reproducible if the cloud is seeded, otherwise securely random."""
    seeded = seeded_random.get_generator("password")
    return "".join(seeded.choices(string.ascii_letters + string.digits, k=length)) if seeded else new_password(length)


def secret_bytes(count: int) -> bytes:
    """Return random bytes for keys and salts, from the system's secure generator even after `seed`."""
    return secrets.token_bytes(count)


def new_secret_uuid() -> str:
    """Return a random UUID that nobody can guess, from the system's secure generator even after `seed`."""
    return str(uuid.UUID(bytes=secret_bytes(16), version=4))


def new_key() -> str:
    """Return a secret random key of 32 bytes in URL-safe base64."""
    return base64.urlsafe_b64encode(secret_bytes(32)).decode()


def is_request_id(text: str) -> bool:
    """Return whether `text` is a well-formed request id."""
    return bool(_REQUEST_ID.match(text))


def parse_row_id(text: str) -> int | None:
    """Parse an integer database id from a URL.

    Returns None if the text is not an integer, and -1 if the integer is negative or too large to be an id.
    """
    text = text.strip(" ")
    if not _WHOLE_NUMBER.match(text):
        return None
    return int(text) if text.isdecimal() and len(text) < 10 else -1


def is_uuid_like(text: object) -> bool:
    """Return whether `text` is a UUID in any notation.

    Accepts upper or lower case, with or without hyphens, braces or urn prefix. Only ASCII digits count.
    """
    try:
        uuid.UUID(text if str(text).isascii() else None)  # type: ignore[arg-type]
    except (ValueError, AttributeError, TypeError):
        return False
    return True


def canonical_uuid(text: str) -> str:
    """Return a UUID in lower case with hyphens. Raises ValueError if the text is not a UUID."""
    return str(uuid.UUID(text))


def choice(items: Sequence[T]) -> T:
    """Return a random item of `items`; the choice is reproducible if a random seed is set."""
    return _get_generator("choice").choice(items)


def shuffled(items: Sequence[T]) -> list[T]:
    """Return the items in random order."""
    copy = list(items)
    _get_generator("choice").shuffle(copy)
    return copy


def uniform(low: float, high: float) -> float:
    """Return a random number between `low` and `high`."""
    return _get_generator("jitter").uniform(low, high)


def random_index(count: int) -> int:
    """Return a random integer below `count`, for spreading load.

    It has a random generator of its own, so it does not change later results of `choice` in a seeded cloud.
    """
    return _get_generator("jitter").randrange(count)
