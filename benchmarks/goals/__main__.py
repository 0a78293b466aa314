"""Compares Kilonova with Nova, with itself and with an earlier release, and prints the ratios beside their goals.

Run it with `make bench`. The clouds of a comparison are warm, and are measured in turns, because the speed of a virtual
machine changes within minutes. The ratio is the median over the rounds.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from pathlib import Path

from benchmarks import servers
from benchmarks.goals.all_in_one import compare_with_itself
from benchmarks.goals.beside_nova import DRIVERS, compare_with_nova
from benchmarks.goals.real_guests import compare_guests
from benchmarks.goals.release import compare_with_release

PARTS = {
    "nova": compare_with_nova,
    "guests": compare_guests,
    "itself": compare_with_itself,
    "release": compare_with_release,
}
_BUSY_CORES = 0.2


def warn_if_busy(cores: float) -> None:
    """Print a warning if other work has kept this many cores busy."""
    if cores > _BUSY_CORES:
        print(f"WARNING: the machine is busy. Other work used {cores:.1f} cores, so the ratios are unreliable.\n")


def main() -> None:
    """Run the comparisons, and print their tables."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--parts", nargs="+", choices=PARTS, default=list(PARTS), help="the comparisons to run (default: all)")
    add("--rounds", type=int, choices=range(1, 10), default=3, metavar="N", help="rounds (default %(default)s)")
    add("--driver", choices=DRIVERS, default="mysqldb", help="MariaDB driver in the part nova (default %(default)s)")
    args = parser.parse_args()
    foreign: list[float] = []
    with servers.watch_other_work(foreign):
        time.sleep(3)
    warn_if_busy(foreign.pop())
    with tempfile.TemporaryDirectory(prefix="kilonova-bench-") as name:
        for part in dict.fromkeys(args.parts):
            for table in PARTS[part](Path(name), args, foreign):
                print(table, end="\n\n", flush=True)
    warn_if_busy(max(foreign, default=0.0))


if __name__ == "__main__":
    main()
