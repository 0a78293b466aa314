"""A queue in which owners take turns, so that nobody waits for all that somebody else has queued before."""

from __future__ import annotations

from collections import OrderedDict, deque
from typing import Generic, TypeVar

T = TypeVar("T")


class FairQueue(Generic[T]):
    """Items of one owner come in their order. The caller guards it with a lock."""

    def __init__(self) -> None:
        self._by_owner: OrderedDict[str, deque[T]] = OrderedDict()

    def put(self, owner: str, item: T) -> None:
        """Add an item after the others of its owner."""
        self._by_owner.setdefault(owner, deque()).append(item)

    def get(self) -> T:
        """Remove the next item. Its owner's other items come after one of each other owner. KeyError if it is empty."""
        owner, items = self._by_owner.popitem(last=False)
        item = items.popleft()
        if items:
            self._by_owner[owner] = items
        return item
