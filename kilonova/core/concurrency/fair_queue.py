"""A round-robin queue, so that one owner's backlog does not delay the items of other owners."""

from __future__ import annotations

from collections import OrderedDict, deque
from typing import Generic, TypeVar

T = TypeVar("T")


class FairQueue(Generic[T]):
    """A queue that serves owners round-robin, and each owner's items in FIFO order. Not thread-safe."""

    def __init__(self) -> None:
        self._by_owner: OrderedDict[str, deque[T]] = OrderedDict()

    def put(self, owner: str, item: T) -> None:
        """Append an item to its owner's queue."""
        self._by_owner.setdefault(owner, deque()).append(item)

    def get(self) -> T:
        """Remove and return the oldest item of the next owner. Raises KeyError if the queue is empty."""
        owner, items = self._by_owner.popitem(last=False)
        item = items.popleft()
        if items:
            self._by_owner[owner] = items
        return item
