"""Measures the start of `kilonova up`, reset, snapshots and lab clouds: `python -m benchmarks.lab`."""

from __future__ import annotations

import argparse
import compileall
import os
import statistics
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import kilonova
from benchmarks.process import cpu_seconds, run_cloud
from kilonova.testing.lab import Lab
from kilonova.testing.process import main_cloud


def _read_usage(pid: int) -> tuple[float, int, int]:
    """Return a process's resident memory in MB, its number of threads and its number of open files."""
    pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    threads, files = (len(os.listdir(f"/proc/{pid}/{name}")) for name in ("task", "fd"))
    return pages * os.sysconf("SC_PAGE_SIZE") / 1e6, threads, files


def _print_growth(label: str, pid: int, before: tuple[float, int, int], count: int = 1) -> None:
    memory, threads, files = ((now - then) / count for now, then in zip(_read_usage(pid), before, strict=True))
    print(f"{label:<36}{memory:.2f} MB, {threads:.0f} threads, {files:.0f} open files")


def _print_timing(label: str, pid: int, work: Callable[[], object], times: int, pause: float = 0.0) -> None:
    seconds, cpu = [], cpu_seconds(pid)
    for _ in range(times):
        began = time.perf_counter()
        work()
        seconds.append(time.perf_counter() - began)
        time.sleep(pause)
    middle, each = statistics.median(seconds) * 1000, (cpu_seconds(pid) - cpu) / times * 1000
    print(f"{label:<36}median {middle:.0f} ms, CPU {each:.0f} ms; {times} in {sum(seconds):.1f} s")


def _create_servers(lab: Lab, count: int) -> None:
    with lab.connect() as cloud:
        image, network = next(cloud.image.images()), next(cloud.network.networks(name="private"))
        server = {"name": "s", "flavor_id": "42", "image_id": image.id, "networks": [{"uuid": network.id}]}
        cloud.compute.create_server(**server, min_count=count)
        while list(cloud.compute.servers(status="BUILD")):
            time.sleep(0.05)


def measure_snapshots(main: Lab, pid: int) -> None:
    """Time snapshot save and restore of a cloud with ten servers, resets, and the creation of single lab clouds."""
    _create_servers(main, 10)
    _print_timing("snapshot save", pid, partial(main.save, "ten"), 5)
    _print_timing("snapshot restore", pid, partial(main.restore, "ten"), 5)
    _print_timing("reset", pid, main.reset, 5)
    _print_timing("create a lab cloud after a pause", pid, partial(main.call, "POST", "/clouds"), 10, pause=0.2)


def measure_many_clouds(main: Lab, pid: int, count: int) -> None:
    """Measure the time, memory and idle CPU of `count` lab clouds that exist at the same time."""
    before = _read_usage(pid)
    _print_timing("create lab clouds without pauses", pid, partial(main.call, "POST", "/clouds"), count)
    _print_growth("a new lab cloud holds", pid, before, count)
    _print_timing(f"one second of {count} idle clouds", pid, partial(time.sleep, 1), 30)
    created, unused = main.call("GET", "/clouds")["clouds"], _read_usage(pid)
    for cloud in created[:10]:
        _create_servers(Lab(cloud["url"], cloud["credentials"]), 1)
    _print_growth("its first server adds", pid, unused, len(created[:10]))
    _print_timing("delete a lab cloud", pid, lambda: main.call("DELETE", f"/clouds/{created.pop()['id']}"), count)


def measure_leaks(main: Lab, pid: int, count: int) -> None:
    """Measure the resources leaked by creating and deleting lab clouds in sequence, as tests do.

    The first round fills the caches of the process.
    """
    for label in ("first", "next"):
        before = _read_usage(pid)
        for _ in range(count):
            with main.new_cloud() as lab:
                lab.call("GET", "/faults")
        _print_growth(f"the {label} {count} deleted clouds leave", pid, before)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clouds", type=int, default=100, help="lab clouds at once (default %(default)s)")
    count = parser.parse_args().clouds
    compileall.compile_dir(Path(kilonova.__file__).parent, quiet=1)  # as pip does
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        for label, measure in (
            ("first start", measure_snapshots),
            ("next start", partial(measure_many_clouds, count=count)),
            ("next start", partial(measure_leaks, count=32)),
        ):
            with run_cloud(directory, hosts=4) as process:
                print(f"{label:<36}ready after {process.ready_s} s, CPU {cpu_seconds(process.pid):.2f} s")
                lab = main_cloud(directory)
                with lab.new_cloud() as first:
                    _create_servers(first, 1)  # imports and compiles what all later clouds share
                measure(lab, process.pid)


if __name__ == "__main__":
    main()
