"""Runs make targets in sequence, continues after failures, and prints a summary with their durations.

With `--resume FOLDER`, a target that has passed for the same files is not run again.
"""

from __future__ import annotations

import argparse
import hashlib
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path


def fingerprint() -> str:
    """Return a hash of the checkout's files, without those that git ignores. Raises CalledProcessError outside git."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    digest = hashlib.sha256()
    for name in sorted(subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.split("\0")):
        if Path(name).is_file():
            digest.update(name.encode() + hashlib.sha256(Path(name).read_bytes()).digest())
    return digest.hexdigest()


def run_part(part: str) -> bool:
    """Run one make target, and return whether it passed."""
    print(f"\n== make {part}", flush=True)
    return subprocess.run(["make", "--no-print-directory", part], check=False).returncode == 0


def main(words: Sequence[str] | None = None) -> int:
    """Run the make targets. Return 1 if any failed."""
    parser = argparse.ArgumentParser(prog="python -m tools.run_parts", description=__doc__)
    parser.add_argument("--resume", type=Path, metavar="FOLDER", help="where the targets that passed are recorded")
    parser.add_argument("parts", nargs="+", metavar="TARGET")
    arguments = parser.parse_args(words)
    records: Path | None = arguments.resume and arguments.resume / fingerprint()
    summary, failed = [], False
    for part in arguments.parts:
        if records and (records / part).exists():
            summary.append(f"{part:<20} passed earlier")
            continue
        began = time.monotonic()
        passed = run_part(part)
        summary.append(f"{part:<20} {'passed' if passed else 'FAILED'} in {time.monotonic() - began:.0f} s")
        failed |= not passed
        if records and passed:
            records.mkdir(parents=True, exist_ok=True)
            (records / part).touch()
    print("\n== summary", *summary, sep="\n")
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
