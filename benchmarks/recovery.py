"""Benchmarks the recovery of a failed host: the time until all its servers are ACTIVE on other hosts.

Run it with `python -m benchmarks.recovery`. The host of a simulated cloud fails just after a heartbeat, which is the
worst case. Its check and its fence device take no time.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from pathlib import Path
from typing import Final

from benchmarks.cloud import list_server_ids, wait_until, wait_until_active
from benchmarks.process import run_cloud
from benchmarks.target import Api, log_in

GOAL_S: Final = 15
HOST, NAME = "sim-0001", "bench-recovery"


def measure(folder: Path, servers: int, down_time: int) -> float:
    """Return the seconds from the failure of a host until its servers are ACTIVE elsewhere."""
    config = folder / "kilonova.conf"
    config.write_text(
        f"[DEFAULT]\nservice_down_time = {down_time}\n[ha]\nstartup_delay = 0\ndefault_recovery = rebuild\n"
    )
    with run_cloud(folder / "state", 10, options=("--config-file", str(config))) as process:
        target = log_in("Kilonova", process.login, [process.pid])
        compute, root = target.compute(), target.compute_url.partition("/compute")[0]
        mode = {"scope": "host", "name": HOST, "mode": "recover"}
        Api(f"{root}/scheduler", target.token, "scheduler 1.0").call("PUT", "/ha/modes", {"mode": mode})
        server = {"name": NAME, "flavorRef": target.flavor, "imageRef": target.image, "networks": "auto"}
        placed = {"availability_zone": f"nova:{HOST}", "min_count": servers, "max_count": servers}
        compute.call("POST", "/servers", {"server": server | placed})
        wait_until_active(compute, NAME, servers)
        time.sleep(12)  # a conductor notices the first mode within ten seconds
        failed_at = time.perf_counter()
        fault = {"kind": "host-unreachable", "host": HOST}
        Api(f"{root}/lab", target.token, "lab 1.0").call("POST", "/faults", {"fault": fault})
        time.sleep(down_time)
        wait_until(lambda: not list_server_ids(target.compute(), f"host={HOST}"), 0.2)
        wait_until_active(target.compute(), NAME, servers)
        return time.perf_counter() - failed_at


def main() -> None:
    """Measure one recovery, and print its duration beside the goal."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.recovery", description=__doc__)
    parser.add_argument("--servers", type=int, default=50, help="servers on the host, each with a port")
    parser.add_argument("--down-time", type=int, default=60, help="service_down_time in seconds")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        extra = measure(Path(folder), args.servers, args.down_time) - args.down_time
    print(f"{args.servers} servers were ACTIVE after service_down_time + {extra:.1f} s (goal: + {GOAL_S} s).")


if __name__ == "__main__":
    main()
