"""Python reports a lack of memory or threads in several ways, and each is a reason to try again."""

import pytest

from kilonova.sql.transient_errors import to_try_again


@pytest.mark.parametrize(
    ("error", "lacking"),
    [
        (MemoryError(), "memory"),
        (RuntimeError("can't allocate lock"), "memory"),
        (RuntimeError("can't allocate read lock"), "memory"),
        (RuntimeError("can't start new thread"), "thread"),
    ],
)
def test_a_shortage_is_transient(error, lacking):
    assert to_try_again(error).text == f"There is no {lacking} left for this request; try again in a moment."


def test_another_runtime_error_is_not_transient():
    assert to_try_again(RuntimeError("release unlocked lock")) is None
