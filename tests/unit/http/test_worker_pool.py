"""The worker pool limits concurrent requests, and a long request does not block the others."""

from __future__ import annotations

import asyncio
import threading

import pytest

from kilonova.core import clock
from kilonova.http.server.worker_pool import WorkerPool

LONG = 0.05


def test_no_more_requests_are_answered_at_once_than_there_are_places() -> None:
    running, most = 0, 0

    def work() -> None:
        nonlocal running, most
        running += 1
        most = max(most, running)
        clock.sleep(0.002)
        running -= 1

    async def story() -> None:
        pool = WorkerPool("pool-a", 2, 32, 60)
        await asyncio.gather(*(pool.run(work) for _ in range(20)))
        pool.close()

    asyncio.run(story())
    assert most == 2


def test_a_long_request_gives_its_place_to_the_next_one_and_its_thread_ends() -> None:
    end = threading.Event()

    async def story() -> tuple[float, int]:
        pool = WorkerPool("pool-b", 2, 4, LONG)
        long = [pool.run(end.wait) for _ in range(3)]
        began = clock.monotonic()
        assert await pool.run(lambda: "short") == "short"
        waited = clock.monotonic() - began
        end.set()
        await asyncio.gather(*long)
        until = clock.monotonic() + 60
        while (left := sum(thread.name.startswith("pool-b") for thread in threading.enumerate())) != 2:
            assert clock.monotonic() < until
            await pool.run(lambda: None)
        pool.close()
        return waited, left

    waited, left = asyncio.run(story())
    assert waited >= LONG
    assert left == 2


def test_there_is_an_end_to_the_threads() -> None:
    end = threading.Event()

    async def story() -> int:
        pool = WorkerPool("pool-c", 1, 3, LONG)
        jobs = [pool.run(end.wait) for _ in range(10)]
        await asyncio.sleep(LONG * 8)
        number = sum(thread.name.startswith("pool-c") for thread in threading.enumerate())
        end.set()
        await asyncio.gather(*jobs)
        pool.close()
        return number

    assert asyncio.run(story()) == 3


def test_an_exception_is_the_callers() -> None:
    async def story() -> None:
        pool = WorkerPool("pool-d", 1, 1, LONG)
        try:
            await pool.run(lambda: 1 // 0)
        finally:
            pool.close()

    with pytest.raises(ZeroDivisionError):
        asyncio.run(story())
