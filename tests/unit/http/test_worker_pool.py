"""The worker pool limits concurrent requests, and a long request does not block the others."""

from __future__ import annotations

import asyncio
import threading
from functools import partial

import pytest

from kilonova.core import clock
from kilonova.core.concurrency import host_waits
from kilonova.http.server.worker_pool import WorkerPool
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.integration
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


def test_jobs_that_wait_for_hosts_leave_the_threads_to_others_up_to_their_own_limit() -> None:
    end, waiting = threading.Event(), threading.Semaphore(0)

    def wait(host: str) -> None:
        with host_waits.waiting_for(host), host_waits.waiting_for(host):  # counts once
            waiting.release()
            end.wait()

    async def story() -> None:
        pool = WorkerPool("pool-e", 1, 2, 3600, host_waits.WaitLimit(6))
        jobs = []
        try:
            for host, refused in (("a", "a"), ("b", "c")):  # the limit of one host, then that of all
                jobs += [pool.run(partial(wait, host)) for _ in range(3)]
                for _ in range(3):
                    assert await asyncio.to_thread(waiting.acquire, timeout=TIMEOUT)
                with pytest.raises(host_waits.TooManyWaiting):
                    await asyncio.wait_for(pool.run(partial(wait, refused)), TIMEOUT)
            assert await pool.run(lambda: "short") == "short"
        finally:
            end.set()
        await asyncio.gather(*jobs)
        await pool.run(partial(wait, "a"))
        pool.close()

    asyncio.run(story())
