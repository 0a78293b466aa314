from __future__ import annotations

import threading

import pytest

from kilonova.core.concurrency.background_queue import BackgroundQueue


@pytest.mark.integration
def test_a_pause_limits_the_rate_and_ends_when_the_queue_closes() -> None:
    batches: list[list[int]] = []
    begun = threading.Event()

    def work(batch: list[int]) -> int:
        batches.append(batch)
        begun.set()
        return len(batch)

    queue: BackgroundQueue[int] = BackgroundQueue(
        "test", work, max_queued=10, batch_size=3, drop_warning="%d", pause=60.0
    )
    for number in range(5):
        queue.add(number)
    queue.start()
    assert begun.wait(60)
    assert batches == [[0, 1, 2]]
    queue.stop()
    assert batches == [[0, 1, 2], [3, 4]]
    assert (queue.done, queue.dropped) == (5, 0)


def test_what_goes_wrong_is_counted_and_the_rest_is_done() -> None:
    def work(batch: list[int]) -> int:
        return 6 // batch[0] - 5  # 1 for the number 1, and an error for 0

    queue: BackgroundQueue[int] = BackgroundQueue("test", work, max_queued=10, batch_size=1, drop_warning="%d")
    for number in (0, 1):
        queue.add(number)
    queue.start()
    queue.stop()
    assert (queue.done, queue.dropped) == (1, 1)
