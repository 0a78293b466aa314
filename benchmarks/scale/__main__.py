"""Large distributed deployments during a failure. Run it with `make bench-scale`. It exits with 1 if a check fails."""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

from benchmarks import servers
from benchmarks.scale import broker, cells

SCENARIOS = {"cells": cells.run, "broker": broker.run}


def main() -> None:
    """Run the scenarios, and print their figures and failed checks."""
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("scenario", nargs="?", choices=SCENARIOS, help="the scenario to run (default: both)")
    add("--hosts", type=int, default=1000, help="hosts per cell (default %(default)s)")
    add("--logs", type=Path, metavar="DIRECTORY", help="a new directory in which the files and logs stay")
    args = parser.parse_args()
    if args.hosts < 1:
        parser.error("--hosts must be at least 1")
    failures = []
    with tempfile.TemporaryDirectory(prefix="kilonova-bench-") as name, servers.more_connections():
        for scenario in [args.scenario] if args.scenario else SCENARIOS:
            directory = (args.logs or Path(name)).absolute() / scenario
            directory.mkdir(parents=True)
            failures += SCENARIOS[scenario](directory, args.hosts)
    for failure in failures:
        print(f"FAILED: {failure}")
    sys.exit(bool(failures))


if __name__ == "__main__":
    main()
