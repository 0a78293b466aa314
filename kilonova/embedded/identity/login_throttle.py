"""Rate limiting of failed logins per account and client address, against password guessing.

An address that has reached the limit for an account must wait. Other accounts are not affected, nor is the same account
from other addresses, so nobody can lock a user out from another address. The counters are in memory only.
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

_MAX_COUNTERS = 50_000
"""Maximum number of failure counters (about 15 MB). Evicting a counter takes this many failed logins to other accounts,
each of which costs a hash; that takes longer than waiting for the lockout to end."""


class TooManyWrongPasswords(KilonovaError):
    """The client is locked out after too many failed logins.

    The error is the same for right and wrong passwords, and for accounts that do not exist.
    """

    status, code = 429, "too_many_wrong_passwords"
    message = "Too many wrong passwords for this user came from this address. Try again in {seconds} seconds."

    @property
    def retry_after(self) -> int:
        return int(self.details["seconds"])


class Account(NamedTuple):
    """The account that a login attempt targets.

    key: identifies the account, whether the client gave its id or its name.
    known: whether the account exists.
    """

    key: tuple[str, ...]
    known: bool


def user_account(user_id: str, *, known: bool = True) -> Account:
    """Return the key under which the login rate limiter counts a user's wrong passwords.

    known: whether the user exists.
    """
    return Account(("user", user_id), known)


class _Failures(NamedTuple):
    number: int
    until: float  # when the counter expires


class LoginThrottle:
    """A limiter that locks an address out of an account for `wait` seconds after `attempts` failed logins.

    A successful login resets the counter, and so do `wait` seconds without a failure. `attempts=0` disables the limit.
    """

    def __init__(self, attempts: int = 10, wait: float = 300.0, size: int = _MAX_COUNTERS) -> None:
        self._attempts, self._wait, self._size = attempts, wait, size
        self._lock = threading.Lock()
        self._failures: OrderedDict[bytes, _Failures] = OrderedDict()

    def check(self, address: str | None, account: Account, matches: Callable[[], bool]) -> bool:
        """Run the password check `matches()`, count a failure, and return the result.

        Raises TooManyWrongPasswords, regardless of the secret, if the address is locked out. An `address` of None means
        an in-process call, which is never throttled.
        """
        if address is None or not self._attempts:
            return matches()
        key = hashlib.blake2b(repr((address, account.key)).encode(), digest_size=16).digest()
        with self._lock:
            self._check_lockout(key)
        is_valid = matches()
        with self._lock:
            self._check_lockout(key)  # guesses sent at the same time may have used up the attempts
            if is_valid:
                self._failures.pop(key, None)
            elif self._count_failure(key) == self._attempts:
                who = account.key[-1] if account.known else "a user that does not exist"
                LOG.warning("%d wrong passwords for %s came from %s; throttling it", self._attempts, who, address)
        return is_valid

    def _check_lockout(self, key: bytes) -> None:
        failures = self._failures.get(key)
        remaining = failures.until - clock.monotonic() if failures is not None else 0.0
        if failures is not None and failures.number >= self._attempts and remaining > 0:
            raise TooManyWrongPasswords(seconds=math.ceil(remaining))

    def _count_failure(self, key: bytes) -> int:
        now = clock.monotonic()
        failures = self._failures.pop(key, None)
        number = failures.number + 1 if failures is not None and failures.until > now else 1
        self._failures[key] = _Failures(number, now + self._wait)
        while len(self._failures) > self._size:
            self._failures.popitem(last=False)
        return number
