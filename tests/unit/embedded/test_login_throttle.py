"""The login throttle counts failed logins in bounded memory, also for concurrent attempts."""

from __future__ import annotations

import threading

import pytest

from kilonova.embedded.identity.login_throttle import LoginThrottle, TooManyWrongPasswords, user_account
from tests.support.concurrency import run_threads

SOMEBODY = user_account("somebody")


def wrong(throttle: LoginThrottle, address: str = "192.0.2.1", user: str = "somebody") -> None:
    assert throttle.check(address, user_account(user), lambda: False) is False


def test_invented_names_and_addresses_take_a_bounded_memory() -> None:
    throttle = LoginThrottle(size=100)
    for number in range(1000):
        wrong(throttle, f"192.0.2.{number % 250}", f"invented {number}")
    assert len(throttle._failures) == 100


def test_an_account_that_waits_is_forgotten_after_as_many_failures_as_are_kept_and_not_before() -> None:
    throttle = LoginThrottle(size=100)
    for _ in range(10):
        wrong(throttle)
    for number in range(99):
        wrong(throttle, user=f"invented {number}")
    with pytest.raises(TooManyWrongPasswords):
        wrong(throttle)


@pytest.mark.integration
def test_guesses_sent_at_the_same_time_are_no_more_than_others() -> None:
    throttle, together = LoginThrottle(), threading.Barrier(20)
    answers: list[bool | None] = []

    def guess(right: bool) -> None:
        def matches() -> bool:
            together.wait()  # none is counted before all are under way
            return right

        try:
            answers.append(throttle.check("192.0.2.1", SOMEBODY, matches))
        except TooManyWrongPasswords:
            answers.append(None)

    run_threads([threading.Thread(target=guess, args=(False,)) for _ in range(20)])
    assert (answers.count(False), answers.count(None)) == (10, 10)


def test_any_number_is_allowed_where_the_limit_is_off() -> None:
    throttle = LoginThrottle(attempts=0)
    for _ in range(50):
        wrong(throttle)
