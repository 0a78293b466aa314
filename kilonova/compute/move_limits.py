"""The limits of `[move_batches]` on the concurrent moves of all drains, restores and rebalancing."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from kilonova.compute.settings import ComputeSettings
from kilonova.core.errors import Invalid
from kilonova.db.queries.move_batches import RECOVERY, Batch


class ParallelAboveLimit(Invalid):
    """A request asks for more concurrent moves than the configuration allows."""

    code = "parallel_above_limit"
    message = "Cannot make {parallel} moves at a time: [move_batches] {option} is {limit}."


def check_parallel(settings: ComputeSettings, parallel: int | None, *, one_host: bool) -> None:
    """Raise ParallelAboveLimit if a batch could never make `parallel` moves at a time.

    one_host: all of its moves have the same source or the same destination.
    """
    per_host = settings.max_concurrent_moves_per_host if one_host else 0
    for option, limit in (("max_concurrent", settings.max_concurrent_moves), ("max_concurrent_per_host", per_host)):
        if parallel is not None and 0 < limit < parallel:
            raise ParallelAboveLimit(parallel=parallel, option=option, limit=limit)


def are_set(settings: ComputeSettings) -> bool:
    """Return whether any limit is configured."""
    return bool(settings.max_concurrent_moves or settings.max_concurrent_moves_per_host)


def count_moves(batches: Iterable[Batch]) -> int:
    """Return how many moves of these batches are under way. Recoveries have limits of their own."""
    return sum(member.status == "moving" for batch in batches if batch.kind != RECOVERY for member in batch.servers)


class MoveSlots:
    """The moves that are under way in a cell, which decide whether another one may start.

    batches: the cell's unfinished batches.
    elsewhere: the number of moves in other cells.

    The scheduler chooses the destination of a drain's move only after it has started. Until then, the move counts
    for each host that could become its destination.
    """

    def __init__(self, settings: ComputeSettings, batches: Iterable[Batch], elsewhere: int = 0) -> None:
        self._most, self._most_per_host = settings.max_concurrent_moves, settings.max_concurrent_moves_per_host
        self._total, self._unscheduled = elsewhere, 0
        self._by_host: Counter[str] = Counter()
        self._drained: set[str] = set()  # they are disabled, and so no destinations
        for batch in (batch for batch in batches if batch.kind != RECOVERY):
            if batch.kind != "restore":
                self._drained.add(batch.host)
            for member in (member for member in batch.servers if member.status == "moving"):
                self._add(member.source or batch.host, member.destination)

    @property
    def is_full(self) -> bool:
        """Whether the cloud's limit is reached."""
        return 0 < self._most <= self._total

    def take(self, source: str, destination: str | None) -> bool:
        """Count another move if the limits allow it; return whether they do."""
        reachable = [host for host in self._by_host if host not in self._drained]
        hosts = (source, destination) if destination else (source, *reachable, None)
        busiest = max(self._by_host[host or ""] + (0 if host in self._drained else self._unscheduled) for host in hosts)
        if self.is_full or 0 < self._most_per_host <= busiest:
            return False
        self._add(source, destination)
        return True

    def _add(self, source: str, destination: str | None) -> None:
        self._total += 1
        self._unscheduled += destination is None
        self._by_host.update({source, destination or source})
