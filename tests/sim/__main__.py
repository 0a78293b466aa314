"""Run the simulation: `python -m tests.sim --seed 42 --trace`, `python -m tests.sim --seeds 10000`."""

from __future__ import annotations

import argparse
import logging
import os
import re
import sys
import traceback
from collections.abc import Callable, Sequence
from typing import Any

_HASHES = "PYTHONHASHSEED"


def main() -> int:
    """Exit code 1 when a seed fails."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim", description=__doc__)
    parser.add_argument("--seed", type=int, help="one seed")
    parser.add_argument("--seeds", type=int, default=100, help="so many seeds, from --first on")
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--only", type=int, nargs="+", metavar="SEED", help="these seeds")
    parser.add_argument("--trace", action="store_true", help="print who went on at each point")
    parser.add_argument("--lost-answers", type=float, default=0.0, help="share of HTTP answers that get lost")
    parser.add_argument("--log", action="store_true", help="print the log")
    parser.add_argument("--known-faults", action="store_true", help="put each back, and say which seed finds it")
    parser.add_argument("--host-failures", action="store_true", help="let hosts fail, with high availability")
    parser.add_argument("--restores", action="store_true", help="restore backups of databases, and let hosts fail")
    asked = parser.parse_args()
    logging.disable(logging.NOTSET if asked.log else logging.CRITICAL)
    if asked.log:
        logging.basicConfig(level=logging.INFO, format="%(threadName)s %(name)s %(message)s", stream=sys.stdout)

    # These import all of the product, of which nothing may come after `install`.
    from tests.sim import host_failures, known_faults, threading_primitives
    from tests.sim.restores import run as restores

    assert known_faults.FAULTS
    assert restores.DEADLINE_S
    threading_primitives.install()
    seeds = [asked.seed] if asked.seed is not None else range(asked.first, asked.first + asked.seeds)
    seeds = asked.only or seeds
    if asked.known_faults:
        return _find_known(seeds, asked)
    failed = sum(not (_run_restore if asked.restores else _run)(seed, asked) for seed in seeds)
    if asked.host_failures:
        print("Seen:", ", ".join(f"{name} {count}" for name, count in sorted(host_failures.seen.items())))
    print(f"{failed} of {len(seeds)} seeds failed")
    return 1 if failed else 0


def _run(seed: int, asked: argparse.Namespace) -> bool:
    """Whether all is well."""
    from tests.sim import host_failures
    from tests.sim.run import simulate

    if asked.host_failures:
        outcome = host_failures.simulate(seed, is_traced=asked.trace)
    else:
        outcome = simulate(seed, is_traced=asked.trace, lost_answers=asked.lost_answers)
    if asked.trace:
        print(*outcome.runner.trace, sep="\n")
    if asked.trace or asked.seed is not None:
        print(outcome.plan)
        print(f"{outcome.runner.points} points, {outcome.runner.seconds:.1f} s, journal {outcome.journal}")
    if outcome.error is not None:
        traceback.print_exception(outcome.error, file=sys.stdout)
        options = f" --lost-answers {asked.lost_answers}" if asked.lost_answers else ""
        options += " --host-failures" if asked.host_failures else ""
        print(f"This repeats it: python -m tests.sim --seed {seed}{options}", flush=True)
    return outcome.error is None


def _run_restore(seed: int, asked: argparse.Namespace) -> bool:
    """Whether all is well. A broken rule takes one line."""
    from tests.sim.restores.run import simulate
    from tests.sim.restores.story import Violation

    outcome = simulate(seed, is_traced=asked.trace)
    if asked.trace:
        print(*outcome.runner.trace, sep="\n")
    if asked.trace or asked.seed is not None:
        print(outcome.journal)
    if outcome.error is not None:
        if not isinstance(outcome.error, Violation):
            traceback.print_exception(outcome.error, file=sys.stdout)
        print(f"python -m tests.sim --restores --seed {seed}  # {outcome.error}", flush=True)
    return outcome.error is None


def _find_known(seeds: Sequence[int], asked: argparse.Namespace) -> int:
    from tests.sim import host_failures, run
    from tests.sim.known_faults import FAULTS, HOST_FAILURE_FAULTS, RESTORE_FAULTS
    from tests.sim.restores import run as restores

    kind, faults = (host_failures, HOST_FAILURE_FAULTS) if asked.host_failures else (run, FAULTS)
    kind, faults = (restores, RESTORE_FAULTS) if asked.restores else (kind, faults)
    missed = 0
    for name in faults:
        found = next(((seed, error) for seed in seeds if (error := _try_bug(kind.simulate, seed, name))), None)
        missed += found is None
        what = "no seed finds it" if found is None else f"seed {found[0]} finds it: {str(found[1])[:200]}"
        print(f"{name}: {what}", flush=True)
    return 1 if missed else 0


def _try_bug(simulate: Callable[[int], Any], seed: int, name: str) -> BaseException | None:
    """Return the error of a seed with a bug. One that is named after a rule must break it, and be the only cause."""
    from tests.sim.known_faults import inject_bug

    with inject_bug(name):
        error = simulate(seed).error
    if error is None or not (rule := re.match(r"rule \d", name)):
        return error
    return error if str(error).startswith(rule[0]) and simulate(seed).error is None else None


if __name__ == "__main__":
    if os.environ.get(_HASHES) != "0":  # the order of sets is part of what a seed decides
        os.environ[_HASHES] = "0"
        os.execv(sys.executable, [sys.executable, "-m", "tests.sim", *sys.argv[1:]])
    sys.exit(main())
