"""Parallel calls keep their order and the request context, and none outlives the function."""

import threading
from functools import partial

import pytest

from kilonova.core import context
from kilonova.core.concurrency.independent_calls import MAX_THREADS, in_parallel
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.integration


def test_calls_run_together_with_the_callers_context_and_return_in_order():
    together = threading.Barrier(MAX_THREADS)

    def call(number):
        together.wait(TIMEOUT)
        return number, context.current()

    with context.preserved():
        ctx = context.Context()
        results = in_parallel([partial(call, number) for number in range(2 * MAX_THREADS)])
    assert results == [(number, ctx) for number in range(2 * MAX_THREADS)]


def test_an_error_is_raised_after_the_other_calls_have_ended_and_no_further_call_begins():
    failed, ended = threading.Event(), []

    def fail():
        failed.set()
        raise KeyError

    def finish_later():
        assert failed.wait(TIMEOUT)
        threading.Event().wait(0.05)
        ended.append(True)

    with pytest.raises(KeyError):
        in_parallel([fail, *[finish_later] * MAX_THREADS])
    assert len(ended) == MAX_THREADS - 1
