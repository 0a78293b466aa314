"""Replays a workload trace with best fit alone, and again with `rebalance --pack` at an interval.

`python -m benchmarks.rebalance.trace FILE` prints for both how many servers were refused, the share of hosts that were
empty on average, and the moves per host and day. benchmarks/README.md describes the file.
"""

from __future__ import annotations

import argparse
import heapq
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from benchmarks.rebalance.fleet import Fleet
from benchmarks.rebalance.trace_file import Arrival, TraceInvalid, read_trace

COUNTED = 0.65
"""The last part of a trace that the figures cover; before it, the hosts are still filling."""
_DELETE, _CREATE, _PACK = range(3)  # the order of events in the same second


class Result(NamedTuple):
    """The figures of a replay. empty: the share of hosts without a server, averaged over time."""

    refused: int
    empty: float
    moves_per_host_and_day: float


def replay(arrivals: Sequence[Arrival], fleet: Fleet, interval: int, max_moves: int) -> Result:
    """Replay a trace on an empty fleet, and pack it every `interval` seconds unless `max_moves` is 0."""
    hosts, end = fleet.empty, arrivals[-1].at
    start = end * (1 - COUNTED)
    events = [(arrival.at, _CREATE, number) for number, arrival in enumerate(arrivals)]
    events += [(at, _PACK, 0) for at in range(interval, int(end), interval) if max_moves]
    heapq.heapify(events)
    refused, moves, empty_seconds, counted_until = 0, 0, 0.0, start
    while events and events[0][0] <= end:
        at, kind, number = heapq.heappop(events)
        if at > counted_until:
            empty_seconds, counted_until = empty_seconds + fleet.empty * (at - counted_until), at
        arrival = arrivals[number]
        if kind == _DELETE:
            fleet.delete(number)
        elif kind == _PACK:
            moves += fleet.pack(max_moves) * (at >= start)
        elif not fleet.create(number, arrival.cores, arrival.memory_mb):
            refused += at >= start
        elif arrival.lifetime is not None:
            heapq.heappush(events, (at + arrival.lifetime, _DELETE, number))
    return Result(refused, empty_seconds / (end - start) / hosts, moves / hosts / ((end - start) / 86400))


def _parse_count(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is no whole number of at least 1")
    return int(text)


def main() -> None:
    """Run the benchmark and print the results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("file", type=Path, help="the trace, a .csv or .csv.gz file")
    for option, default, text in (
        ("--hosts", 1377, "number of hosts"),
        ("--cores", 48, "cores of each host"),
        ("--memory-gb", 192, "memory of each host"),
        ("--interval", 3600, "seconds between two plans"),
        ("--max-moves", 20, "moves of each plan"),
    ):
        parser.add_argument(option, type=_parse_count, default=default, help=f"{text} (default %(default)s)")
    args = parser.parse_args()
    try:
        arrivals = read_trace(args.file)
    except TraceInvalid as error:
        sys.exit(str(error))
    print("| method | refused | hosts empty | moves per host and day | wall s | CPU s |\n" + "| --- " * 6 + "|")
    for name, max_moves in (("best fit", 0), ("best fit and --pack", args.max_moves)):
        wall, cpu = time.perf_counter(), time.process_time()
        result = replay(arrivals, Fleet(args.hosts, args.cores, args.memory_gb * 1024), args.interval, max_moves)
        figures = f"{result.refused} | {result.empty:.2%} | {result.moves_per_host_and_day:.3f}"
        print(
            f"| {name} | {figures} | {time.perf_counter() - wall:.0f} | {time.process_time() - cpu:.0f} |", flush=True
        )


if __name__ == "__main__":
    main()
