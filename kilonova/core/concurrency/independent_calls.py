"""Two ways to make calls to other services that do not depend on each other. Both return the results in order."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from functools import partial
from typing import Any, Final

from kilonova.core import context
from kilonova.core.concurrency import threads

Call = Callable[[], Any]
CallAll = Callable[[Sequence[Call]], list[Any]]

MAX_THREADS: Final = 4


def in_turn(calls: Sequence[Call]) -> list[Any]:
    """Make the calls one after the other, which is fastest for services in this process."""
    return [call() for call in calls]


def in_parallel(calls: Sequence[Call]) -> list[Any]:
    """Make up to `MAX_THREADS` calls at a time, with the caller's request context.

    Raises the error of the first call that has failed, once the others are over, so that no undo overtakes them.
    """
    if len(calls) < 2:
        return in_turn(calls)
    results: list[Future[Any]] = []
    try:
        for call in calls[:MAX_THREADS]:
            result: Future[Any] = Future()
            threads.start("call", partial(_make, call, context.current(), result))
            results.append(result)
    finally:
        wait(results)
    return [result.result() for result in results] + in_parallel(calls[MAX_THREADS:])


def _make(call: Call, ctx: context.Context | None, result: Future[Any]) -> None:
    if ctx is not None:
        ctx.update_store()
    try:
        result.set_result(call())
    except BaseException as error:  # the caller raises it
        result.set_exception(error)
