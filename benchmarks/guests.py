"""Measures a cloud with QEMU guests: `tests/guests/run .venv/bin/python -m benchmarks.guests`."""

from __future__ import annotations

import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable
from itertools import pairwise
from pathlib import Path
from subprocess import PIPE
from threading import Thread

from benchmarks import process
from kilonova.testing.process import main_cloud
from tests.guests.cloud import Guest, GuestCloud, running, wait_long

_TRANSFER_MIB = 256


def _print_result(label: str, figure: str) -> None:
    print(f"{label:<52}{figure}", flush=True)


def _time_call(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def _read_memory(pids: Iterable[int], kind: str) -> float:
    """Return the total memory of processes in MB.

    kind: `Rss` counts shared pages in each process; `Pss` divides them among the processes that share them.
    """
    texts = (Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in pids)
    return sum(int(re.findall(rf"\n{kind}: +(\d+)", text)[0]) for text in texts) * 1024 / 1e6


def _print_memory(label: str, pids: list[int], less: tuple[float, float] = (0, 0)) -> tuple[float, float]:
    rss, pss = _read_memory(pids, "Rss") - less[0], _read_memory(pids, "Pss") - less[1]
    _print_result(label, f"{rss:.0f} MB resident, {pss:.0f} MB proportional")
    return rss, pss


def measure_simulated_cloud(directory: Path) -> tuple[float, float]:
    """Print and return the memory (RSS, PSS) of a simulated cloud with one host and one server, as a baseline."""
    with process.run_cloud(directory, 1) as running, main_cloud(directory).connect() as cloud:
        image, network = next(cloud.image.images()), next(cloud.network.networks(name="private"))
        server = cloud.compute.create_server(
            name="s", flavor_id="42", image_id=image.id, networks=[{"uuid": network.id}]
        )
        cloud.compute.wait_for_server(server)
        _print_result("start of a simulated cloud", f"{running.ready_s:.1f} s")
        return _print_memory("memory of a simulated cloud", [running.pid])


def boot(cloud: GuestCloud, name: str) -> Guest:
    """Boot a guest, and print the time from the request to ACTIVE and from there to the first ssh command."""
    active = _time_call(
        lambda: cloud.create(name, security_groups=[{"name": "ssh"}, {"name": "default"}]).becomes("ACTIVE")
    )
    guest = cloud.guests[-1]
    login = _time_call(lambda: guest.booted().run("true"))
    _print_result(f"{name} guest: create to ACTIVE; ACTIVE to login", f"{active:.1f} s; {login:.1f} s")
    _print_result("  CPU of QEMU until then", f"{process.cpu_seconds(guest.qemu()[0]):.1f} s")
    return guest


def measure_footprint(cloud: GuestCloud, guest: Guest, baseline: tuple[float, float]) -> None:
    """Print the memory and idle CPU usage of a guest and of the cloud's other processes."""
    others = {"control plane": cloud.pid, **cloud.rootless.get_pids()}
    _print_memory("memory of a guest with 192 MiB", guest.qemu())
    _print_memory("memory of all else, above a simulated cloud", list(others.values()), baseline)
    for name, pid in others.items():
        _print_memory(f"  {name}", [pid])
    for label, pids in (("an idle guest", guest.qemu()), ("all else, idle", list(others.values()))):
        before = sum(map(process.cpu_seconds, pids))
        time.sleep(5)
        _print_result(f"CPU of {label}", f"{(sum(map(process.cpu_seconds, pids)) - before) / 5:.1%} of a core")


def measure_throughput(first: Guest, second: Guest) -> None:
    """Print a guest's download speed over one TCP connection, from another guest and from the test host."""
    second.run(f"truncate -s {_TRANSFER_MIB}M /run/{_TRANSFER_MIB}; httpd -h /run")
    for label, address in (("another guest", second.fixed_ip), ("the test host", os.environ["KILONOVA_TEST_OUTSIDE"])):
        speed = first.run(f"curl -sfo /dev/null -w '%{{speed_download}}' {address}/{_TRANSFER_MIB}")
        _print_result(f"throughput from {label}", f"{float(speed) * 8 / 1e6:.0f} Mbit/s")


def measure_live_migration(cloud: GuestCloud) -> None:
    """Live-migrate a guest four times, and print the downtime.

    It is measured by libvirt, and by an ssh client to which the guest sends a line every 20 ms.
    """
    guest, arrivals = cloud.boot("moving"), list[float]()
    with subprocess.Popen(guest.ssh("while echo; do read -t 0.02; done"), stdin=PIPE, stdout=PIPE) as session:
        Thread(target=lambda: arrivals.extend(time.perf_counter() for _ in session.stdout or ()), daemon=True).start()
        try:
            for _ in range(4):
                _migrate(cloud, guest, arrivals)
        finally:
            session.terminate()


def _migrate(cloud: GuestCloud, guest: Guest, arrivals: list[float]) -> None:
    first, source = wait_long(lambda: len(arrivals)) - 1, guest.host
    body = {"host": None, "block_migration": True, "disk_over_commit": False}
    seconds = _time_call(lambda: guest.act("os-migrateLive", body))
    assert guest.host != source
    ended = time.perf_counter()
    wait_long(lambda: arrivals[-1] > ended)
    silence = max(later - earlier for earlier, later in pairwise(arrivals[first:]))
    downtime = re.findall(r"downtime of (\d+) ms", (cloud.directory / "kilonova.log").read_text())[-1]
    _print_result(
        "live migration; downtime; silence of an ssh session",
        f"{seconds:.1f} s; {downtime} ms; {silence * 1000:.0f} ms",
    )


def main() -> None:
    """Run the benchmarks with QEMU guests and print the results."""
    with tempfile.TemporaryDirectory() as place:
        baseline = measure_simulated_cloud(Path(place, "simulated"))
        with running(Path(place, "one")) as cloud:
            _print_result("first start", f"{cloud.start_seconds:.1f} s")
            first = boot(cloud, "first")
            measure_footprint(cloud, first, baseline)
            measure_throughput(first, boot(cloud, "second"))
            cloud.kilonova("down")
            cloud.start()
            _print_result("next start, while guests run", f"{cloud.start_seconds:.1f} s")
        with running(Path(place, "two"), "--hosts=2") as cloud:
            measure_live_migration(cloud)


if __name__ == "__main__":
    main()
