"""Runs many agents of one simulated host each in one process. Each has its own broker connections and heartbeat.

Usage: python -m benchmarks.scale.agents SHARED_CONFIG FIRST_NUMBER COUNT. SIGTERM ends the process at once.
"""

from __future__ import annotations

import os
import resource
import signal
import sys
from contextlib import suppress
from pathlib import Path

from kilonova.conf.load import load
from kilonova.core import garbage_collection, log
from kilonova.virt.simulated import driver
from kilonova.wiring.agent import create_agent_service


def main() -> None:
    """Start the agents one after the other, and wait for a signal."""
    shared, first, count = Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    log.setup(load([shared]), "kilonova-agent")
    driver.POLL_INTERVAL = 3600  # a thousand simulators that poll for injected guest crashes would take both cores
    sys.setswitchinterval(10)  # or each of hundreds of threads that wait for the GIL wakes up 200 times per second
    garbage_collection.tune()
    agents = []
    for number in range(first, first + count):
        state = shared.with_name("agents") / str(number)
        state.mkdir(parents=True)
        own = state / "agent.conf"
        simulated = f"[simulated]\nhosts = 1\nhost_prefix = node{number}-\n"
        own.write_text(f"[DEFAULT]\nstate_path = {state}\nhost = node{number}\n{simulated}")
        agents.append(create_agent_service(load([shared, own])))
        agents[-1].start()
    garbage_collection.tune()
    for thread in os.listdir("/proc/self/task"):  # real hosts do not take CPU from the broker and the conductor
        with suppress(ProcessLookupError):
            os.setpriority(os.PRIO_PROCESS, int(thread), 19)
    print(f"ready: {len(agents)} agents", flush=True)
    signal.pause()


if __name__ == "__main__":
    main()
