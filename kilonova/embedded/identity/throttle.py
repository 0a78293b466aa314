"""A limit on wrong passwords for each account and client address, against guessing.

An address that has reached the limit for an account must wait. Other accounts are not affected, nor is the same account
from other addresses, so nobody can lock a user out from another address. Knows nothing of users, requests or databases.
"""

from __future__ import annotations

import hashlib
import logging
import math
import threading
from collections import OrderedDict
from collections.abc import Callable
from typing import NamedTuple

from kilonova.core import clock
from kilonova.core.errors import KilonovaError

LOG = logging.getLogger(__name__)

_MOST = 50_000
"""Counts in memory, about 15 MB. To push one out, somebody has to send as many wrong passwords for other accounts, each
of which costs a hash; that takes longer than waiting."""


class TooManyWrongPasswords(KilonovaError):
    """The same for a right and for a wrong password, and for accounts that do not exist."""

    status, code = 429, "too_many_wrong_passwords"
    message = "Too many wrong passwords for this user came from this address. Try again in {seconds} seconds."

    @property
    def retry_after(self) -> int:
        return int(self.details["seconds"])


class Account(NamedTuple):
    """The account of an attempt. key: the same however the client names the account. known: whether it exists."""

    key: tuple[str, ...]
    known: bool


def user_account(user_id: str, *, known: bool = True) -> Account:
    """Return the account of a user's password."""
    return Account(("user", user_id), known)


class _Failures(NamedTuple):
    number: int
    until: float  # when they are forgotten


class LoginThrottle:
    """Allows so many wrong secrets for an account from one address, then refuses for `wait` seconds.

    A right secret forgives the wrong ones before it; so do `wait` seconds without another. With `attempts` 0 any number
    is allowed.
    """

    def __init__(self, attempts: int = 10, wait: float = 300.0, size: int = _MOST) -> None:
        self._attempts, self._wait, self._size = attempts, wait, size
        self._lock = threading.Lock()
        self._failures: OrderedDict[bytes, _Failures] = OrderedDict()

    def check(self, address: str | None, account: Account, matches: Callable[[], bool]) -> bool:
        """Return the answer of `matches()`, counted. TooManyWrongPasswords, then the secret has not been looked at.

        address None is this process itself, which is neither counted nor refused.
        """
        if address is None or not self._attempts:
            return matches()
        key = hashlib.blake2b(repr((address, account.key)).encode(), digest_size=16).digest()
        with self._lock:
            self._refuse(key)
        right = matches()
        with self._lock:
            self._refuse(key)  # guesses sent at the same time may have used up the attempts
            if right:
                self._failures.pop(key, None)
            elif self._count(key) == self._attempts:
                who = account.key[-1] if account.known else "a user that does not exist"
                LOG.warning("%d wrong passwords for %s came from %s: it has to wait now", self._attempts, who, address)
        return right

    def _refuse(self, key: bytes) -> None:
        known = self._failures.get(key)
        left = known.until - clock.monotonic() if known is not None else 0.0
        if known is not None and known.number >= self._attempts and left > 0:
            raise TooManyWrongPasswords(seconds=math.ceil(left))

    def _count(self, key: bytes) -> int:
        now = clock.monotonic()
        known = self._failures.pop(key, None)
        number = known.number + 1 if known is not None and known.until > now else 1
        self._failures[key] = _Failures(number, now + self._wait)
        while len(self._failures) > self._size:
            self._failures.popitem(last=False)
        return number
