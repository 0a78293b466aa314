"""Runs a region on real clusters while they fail, and checks what its users saw. It needs root.

    python -m tests.failover                                   one seed on each cluster
    python -m tests.failover galera --first 100 --seeds 5      five seeds on one
    python -m tests.failover galera+rabbitmq-4                 faults in both clusters of one region
    python -m tests.failover patroni --fault node:freeze       this fault only

It exits with 1 if a check fails. Logs and histories are in build/failover/.
"""

import argparse
import shutil
import sys
from collections import Counter

from tests.chaos.history import describe
from tests.deploy.own_servers import RABBITMQ_4, install_rabbitmq_4
from tests.failover import checks
from tests.failover.galera import Galera
from tests.failover.network import Network, is_isolated, run_isolated
from tests.failover.patroni import Patroni
from tests.failover.rabbitmq import DEBIAN, RabbitMQ
from tests.failover.region import Region
from tests.failover.seed import run_seed
from tests.support.processes import ROOT, assert_no_thread_crashed

CLUSTERS = ("rabbitmq", "rabbitmq-4", "galera", "patroni")
GOAL = 30.0  # seconds from a cluster's recovery until work resumes


def parse(words):
    parser = argparse.ArgumentParser(prog="python -m tests.failover", description=__doc__.partition("\n")[0])
    parser.add_argument("clusters", nargs="*", default=CLUSTERS, help=f"of {', '.join(CLUSTERS)}; or two, joined by +")
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1, help="the number of seeds on each cluster")
    parser.add_argument("--faults", type=int, default=3, help="the number of faults in a seed")
    parser.add_argument("--fault", action="append", help="KIND or KIND:HOW of faults.py, instead of the seed's faults")
    parser.add_argument("--driver", default="pymysql", choices=("pymysql", "mysqldb"), help="for Galera")
    parser.add_argument("--ticktime", type=int, default=60, help="RabbitMQ's net_ticktime")
    parser.add_argument("--plant", help="a bug of planted_bugs.py that the services get")
    parser.add_argument("--only", help=argparse.SUPPRESS)
    arguments = parser.parse_args(words)
    if unknown := {name for names in arguments.clusters for name in names.split("+")} - set(CLUSTERS):
        parser.error(f"no such cluster: {', '.join(sorted(unknown))}")
    return arguments


def main(words):
    arguments = parse(words)
    if is_isolated():
        return run_region(arguments, arguments.only.split("+"))
    if "rabbitmq-4" in "+".join(arguments.clusters):
        install_rabbitmq_4()
    return max(run_isolated("tests.failover", [*words, "--only", names]) != 0 for names in arguments.clusters)


def run_region(arguments, names):
    """Run the seeds on one region. It stops at the first that fails, whose leftovers would fail the next."""
    logs = ROOT / "build/failover" / "-".join(filter(None, [arguments.only, str(arguments.first), arguments.plant]))
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    network = Network(logs)
    if "galera" in names or names == ["rabbitmq-4"]:
        database = Galera(network, 3 if "galera" in names else 1, arguments.driver)
    else:
        database = Patroni(network, 3 if "patroni" in names else 1)
    size = 3 if {"rabbitmq", "rabbitmq-4"} & set(names) else 1
    broker = RabbitMQ(network, size, RABBITMQ_4 if "rabbitmq-4" in names else DEBIAN, arguments.ticktime)
    region = Region(network, database, broker, arguments.plant)
    region.start()
    clusters = [cluster for cluster in (database, broker) if len(cluster.machines) > 1]
    for seed in range(arguments.first, arguments.first + arguments.seeds):
        print(f"{arguments.only}, seed {seed}", flush=True)
        try:
            history = run_seed(region, clusters, seed, arguments.faults, arguments.fault)
        finally:
            region.history.save(logs / f"history-{seed}.json")
        if not report(region, history):
            return 1
    assert_no_thread_crashed(logs)
    return 0


def report(region, history):
    """Print the figures and the violations of a seed. Return whether there are none."""
    outcomes = Counter(operation.outcome or "open" for operation in history.operations)
    statuses = Counter(exchange.status or "none" for exchange in history.exchanges)
    slowest = max(exchange.ended - exchange.sent for exchange in history.exchanges)
    print(f"  operations: {dict(outcomes)}\n  responses: {dict(statuses)}, the slowest after {slowest:.0f} s")
    for outage in history.outages:
        if outage.work and outage.work > GOAL:
            print(f"  SLOW {outage.name}: {outage.work:.0f} s, with a goal of {GOAL:.0f}")
    violations = checks.find_violations(history)
    for name, lines in violations.items():
        print(*(f"  WRONG {name}: {line}" for line in lines[:10]), sep="\n")
    print(*describe(region, [line for lines in violations.values() for line in lines[:3]]), sep="\n", flush=True)
    return not violations


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
