"""Runs parts of the checks, continues after failures, and prints the time and the CPU time of each.

The variable ARGS has further arguments for the parts' commands. JOBS=1 runs one part at a time.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Collection, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from fnmatch import fnmatch
from pathlib import Path

from tools.parts import PARTS, Part

RECORDS = Path("build/test-full")
LOGS = Path("build/logs")
NOT_SHARED = ("*.md", "docs/*", "mkdocs.yml", ".github/*", "tests/*/test_*.py")
"""Files that count only for the parts that run or read them."""
MAKE = ("make", "--silent", "--no-print-directory", "--keep-going")


def select(names: Sequence[str]) -> list[Part]:
    """Return the named parts and groups with their sources, in the table's order. Exit for an unknown name."""
    wanted: set[str] = set()
    for name in names:
        found = [part for part in PARTS.values() if name in (part.name, *part.groups) or (name == "full" and part.full)]
        if not found:
            sys.exit(f"There is no part or group {name!r}. `make list-parts` lists them.")
        wanted.update(*((part.name, *part.sources) for part in found))
    return [part for part in PARTS.values() if part.name in wanted]


def list_test_modules(part: Part) -> set[str]:
    """Return the files in which a part has tests. Raises CalledProcessError if pytest cannot collect them."""
    if "{pytest}" not in part.command:
        return set()
    output = subprocess.check_output([*shlex.split(part.pytest), "--collect-only", "--verbosity=-2"], text=True)
    return set(re.findall(r"^(\S+\.py): \d+$", output, re.MULTILINE))


def compute_fingerprint(part: Part) -> str:
    """Return a hash of the product, the shared test code, a part's own tests and pages, and its settings."""
    modules = list_test_modules(part)
    text = "".join(Path(name).read_text(encoding="utf-8") for name in modules)
    # The values of these variables differ between runs, but without one of them, tests are skipped.
    variables = sorted(name for name in os.environ if name.startswith("KILONOVA_TEST_") and "OPENSTACK" not in name)
    digest = hashlib.sha256(repr((part, variables, os.environ.get("ARGS"), os.environ.get("SEEDS"))).encode())
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    for name in sorted(subprocess.check_output(command, text=True).split("\0")):
        own = name in modules or _matches(name, part.reads) or (name.endswith(".md") and f'{name}"' in text)
        if Path(name).is_file() and (own or not _matches(name, NOT_SHARED)):
            digest.update(name.encode() + hashlib.sha256(Path(name).read_bytes()).digest())
    return digest.hexdigest()


def _matches(name: str, patterns: Sequence[str]) -> bool:
    return any(fnmatch(name, pattern) for pattern in patterns)


def make_environment(part: Part, *, full: bool) -> dict[str, str]:
    """Return the variables for a part's command."""
    variables = {"ARGS": "", **os.environ, "PYTHONHASHSEED": "0"}
    for reader in PARTS.values():
        if part.name not in reader.sources:
            variables.pop(reader.record, None)
        elif full:
            variables[reader.record] = str(RECORDS.absolute() / part.name / reader.name)
    if full and "COVERAGE_FILE" in variables:
        variables["ARGS"] += " --cov=kilonova --cov-branch --cov-report="
    if full and part.random:
        variables |= {"KILONOVA_TEST_RANDOM": "1", "PYTHONHASHSEED": "random"}
    return variables


def execute(part: Part, *, full: bool, logged: bool) -> str:
    """Run a part's command, and return its line of the summary. logged: print the output only at the end."""
    variables, log = make_environment(part, full=full), LOGS / f"{part.name}.log"
    command = part.format_command(variables["ARGS"])
    print(f"\n== {part.name}, about {part.minutes} min{f', see {log}' if logged else ''}\n{command}", flush=True)
    if logged:
        LOGS.mkdir(parents=True, exist_ok=True)
        command = f"exec </dev/null >{log} 2>&1\n{command}"
    began = time.monotonic()
    with subprocess.Popen(["sh", "-c", command], env=variables) as process:
        _, status, usage = os.wait4(process.pid, 0)
    seconds, cpu = time.monotonic() - began, usage.ru_utime + usage.ru_stime
    if logged:
        print(f"\n== output of {part.name}\n{log.read_text(encoding='utf-8', errors='replace')}", flush=True)
    return f"{'FAILED' if status else 'passed'} in {seconds:5.0f} s, {cpu:5.0f} s of CPU"


def run_part(part: Part, *, full: bool, logged: bool) -> str:
    """Run a part, unless it has passed in an earlier full run. Return its line of the summary."""
    stamp = RECORDS / part.name / "passed"
    try:
        subprocess.run([*MAKE, *part.targets], check=True)
        if not full or part.sources:
            return execute(part, full=full, logged=logged)
        fingerprint = compute_fingerprint(part)
    except subprocess.CalledProcessError as error:
        return f"FAILED to run {shlex.join(error.cmd)}"
    if stamp.exists() and stamp.read_text(encoding="utf-8") == fingerprint:
        return "passed earlier"
    shutil.rmtree(stamp.parent, ignore_errors=True)
    stamp.parent.mkdir(parents=True)
    result = execute(part, full=full, logged=logged)
    if result.startswith("passed"):
        stamp.write_text(fingerprint, encoding="utf-8")
    return result


def find_next(waiting: Sequence[Part], running: Collection[Part], jobs: int) -> Part | None:
    """Return the first part that can start beside the running ones. None overtakes a part that runs alone."""
    free = jobs - sum(part.cores or jobs for part in running)
    for part in waiting:
        if not running or (0 < part.cores <= free and not any(part.locks & other.locks for other in running)):
            return part
        if not part.cores:
            break
    return None


def run_parts(parts: Sequence[Part], *, full: bool) -> dict[str, str]:
    """Run the parts, and return their lines of the summary by name."""
    jobs = int(os.environ.get("JOBS") or (os.cpu_count() or 1) + 1)  # one more, because tests also wait
    if len(parts) > 1:  # no environment may change while a part uses it
        subprocess.run([*MAKE, *dict.fromkeys(target for part in parts for target in part.targets)], check=False)
    waiting, results = list(parts), dict[str, str]()
    running: dict[Future[str], Part] = {}
    with ThreadPoolExecutor(jobs) as pool:
        while waiting or running:
            while part := find_next(waiting, running.values(), jobs):
                waiting.remove(part)
                if failed := [name for name in part.sources if results[name].startswith("FAILED")]:
                    results[part.name] = f"FAILED: it needs the records of {', '.join(failed)}"
                    continue
                logged = part.cores > 0 and jobs > 1 and len(parts) > 1
                running[pool.submit(run_part, part, full=full, logged=logged)] = part
            for future in wait(running, return_when=FIRST_COMPLETED).done:
                results[running.pop(future).name] = future.result()
    return results


def format_jobs(parts: Sequence[Part]) -> str:
    """Return the values of PARTS for GitHub's jobs, by system. Parts that share records share a job."""
    readers = [part.name for part in parts if part.sources]
    single = [part for part in parts if part not in select(readers)]
    ubuntu = [" ".join(readers), *(part.name for part in single if not part.cloud)]
    return f"ubuntu={json.dumps(ubuntu)}\ndebian={json.dumps([part.name for part in single if part.cloud])}"


def main(words: Sequence[str] | None = None) -> int:
    """Run or list the parts. Return 1 if any failed."""
    parser = argparse.ArgumentParser(prog="python -m tools.run_parts", description=__doc__)
    parser.add_argument("--full", action="store_true", help=f"record in {RECORDS}, and skip what has passed")
    parser.add_argument("--list", action="store_true", help="describe the parts")
    parser.add_argument("--github", action="store_true", help="print the jobs of the workflow `full`")
    parser.add_argument("names", nargs="+", metavar="PART", help="a part or a group")
    arguments = parser.parse_args(words)
    parts = select(arguments.names)
    if arguments.github:
        print(format_jobs(parts))
    elif arguments.list:
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # for `| head`
        print(f"{'PART':<26}TIME  {'GROUPS':<15} CONTENTS")
        for part in parts:
            print(f"{part.name:<23}{part.minutes:>3} min  {' '.join(part.groups):<15} {part.about}")
    else:
        results = run_parts(parts, full=arguments.full or any(part.sources for part in parts))
        print("\n== summary", *(f"{part.name:<23} {results[part.name]}" for part in parts), sep="\n")
        return int(any(result.startswith("FAILED") for result in results.values()))
    return 0


if __name__ == "__main__":
    sys.exit(main())
