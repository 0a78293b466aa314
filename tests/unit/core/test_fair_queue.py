"""The fair queue serves the owners of its items round-robin."""

from __future__ import annotations

import pytest

from kilonova.core.concurrency.fair_queue import FairQueue


def test_an_item_waits_for_one_of_each_other_owner() -> None:
    queue: FairQueue[str] = FairQueue()
    for number in range(4):
        queue.put("busy", f"busy {number}")
    assert queue.get() == "busy 0"
    queue.put("new", "new 0")
    queue.put("new", "new 1")
    assert [queue.get() for _ in range(5)] == ["busy 1", "new 0", "busy 2", "new 1", "busy 3"]
    with pytest.raises(KeyError):
        queue.get()
