"""Measures reads and claims of a Placement service over HTTP. Concurrent clients are separate processes.

Results are rates and milliseconds: the latencies `p50` and `p99`, and per request the `cpu` of all the service's
processes and the part of it used by the `database`. `bad` counts the responses with an unexpected status, by status.
"""

from __future__ import annotations

import json
import multiprocessing
import random
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from benchmarks.cloud import Figures, measure_usage, percentile, run_concurrently
from benchmarks.placement import queries
from benchmarks.placement.datasets import PROJECTS, Dataset
from benchmarks.placement.services import Service
from kilonova.core import ids

_TRIES = 12  # attempts of a claim that conflicts with a concurrent update
_LISTS = ("allocation_requests", "provider_summaries", "resource_providers")

RequestSample = tuple[int, float, float]
"""One request's status, start time and duration in seconds."""


def measure_get(service: Service, paths: Sequence[str], seconds: float, min_requests: int) -> Figures:
    """Measure GET requests for the paths in turn from one client, for `seconds` and at least `min_requests` times."""
    api = service.api()
    durations: list[float] = []
    bad: Counter[str] = Counter()
    body = b""
    with _measure_usage(service) as meter:
        while sum(durations) < seconds or len(durations) < min_requests:
            started = time.perf_counter()
            status, _, body = api.send("GET", paths[len(durations) % len(paths)])
            durations.append(time.perf_counter() - started)
            if status != 200:
                bad[str(status)] += 1
                break
    if bad:
        return {"bad": dict(bad)}
    document = json.loads(body)
    sizes = [len(document[name]) for name in _LISTS if name in document]
    return _summarize_latencies(durations, meter) | {"answers": sizes[0] if sizes else 1, "bytes": len(body)}


def measure_throughput(service: Service, paths: Sequence[str], clients: int, seconds: float) -> Figures:
    """Measure the throughput and latency of GET requests for the paths from concurrent clients."""

    def work(number: int) -> list[RequestSample]:
        api = service.api()
        sent: list[RequestSample] = []
        end = time.perf_counter() + seconds
        while (started := time.perf_counter()) < end:
            status, _, _ = api.send("GET", paths[(number + clients * len(sent)) % len(paths)])
            sent.append((status, started, time.perf_counter() - started))
        return sent

    with _measure_usage(service) as meter:
        sent = run_concurrently(clients, work)
    return _summarize_requests(sent, meter, 200)


def measure_claims(service: Service, dataset: Dataset, clients: int, seconds: float, hot: int | None = None) -> Figures:
    """Measure PUT requests that claim resources for new consumers on random hosts.

    hot: use only this many hosts, to cause contention. Claims that fail with a concurrent update conflict are retried;
    responses of 500 and above are counted but not retried.
    """
    among = min(dataset.hosts, hot or dataset.hosts)
    service.api().call(
        "GET", queries.build_candidate_queries(dataset)["simple, limit 10"]
    )  # as schedulers do before they claim

    def work(number: int) -> list[RequestSample]:
        rng, api, sent = random.Random(number), service.api(), []
        end = time.perf_counter() + seconds
        while time.perf_counter() < end:
            sent.append(_claim(api, dataset.build_claim(rng.randrange(among)), rng))
        return sent

    with _measure_usage(service) as meter:
        sent = run_concurrently(clients, work)
    return _summarize_requests(sent, meter, 204)


def _claim(api: Any, amounts: dict[str, dict[str, int]], rng: random.Random) -> RequestSample:
    body = {
        "allocations": {uuid: {"resources": resources} for uuid, resources in amounts.items()},
        "consumer_generation": None,
        "consumer_type": "INSTANCE",
        "user_id": "bench-user",
        "project_id": rng.choice(PROJECTS),
    }
    path = f"/allocations/{ids.new_uuid()}"
    started = time.perf_counter()
    for _ in range(_TRIES):
        status, _, response = api.send("PUT", path, body)
        if status != 409 or b"concurrent_update" not in response:
            break
    return status, started, time.perf_counter() - started


def check_overcommit(service: Service, dataset: Dataset, clients: int) -> Figures:
    """Claim resources on ten hosts from concurrent clients until they are full, and count over-allocations."""
    hosts, size = range(min(10, dataset.hosts)), 16
    before = _read_used_vcpus(service, dataset, hosts)

    def work(number: int) -> list[RequestSample]:
        rng, api, sent = random.Random(number), service.api(), []
        for n in [*hosts, *hosts, *hosts]:
            sent.append(_claim(api, dataset.build_claim(n, size), rng))
        return sent

    sent = run_concurrently(clients, work)
    after = _read_used_vcpus(service, dataset, hosts)
    succeeded = sum(1 for status, _, _ in sent if status == 204)
    failed = sum(1 for status, _, _ in sent if status >= 500)
    over = sum(1 for used in after if used > dataset.vcpu_inventory.capacity)
    return {
        "claims": succeeded,
        "oversold": over,
        "lost": sum(after) - sum(before) - succeeded * size,
        "errors": failed,
    }


def _read_used_vcpus(service: Service, dataset: Dataset, hosts: Sequence[int]) -> list[int]:
    api = service.api()
    paths = (f"/resource_providers/{dataset.get_vcpu_provider(n)}/usages" for n in hosts)
    return [int(api.call("GET", path)["usages"]["VCPU"]) for path in paths]


def measure_reads_during_writes(service: Service, dataset: Dataset, path: str, seconds: float) -> Figures:
    """Measure an allocation candidates query while another client continuously changes inventories."""
    context = multiprocessing.get_context("fork")
    ended, queue = context.Event(), context.SimpleQueue()

    def write() -> None:
        try:
            queue.put(_change_inventories(service, dataset, ended))
        except Exception as error:
            queue.put(repr(error))

    writer = context.Process(target=write, daemon=True)
    writer.start()
    try:
        figures = measure_get(service, [path], seconds, 3)
    finally:
        ended.set()
    changed = queue.get()
    writer.join()
    if isinstance(changed, str):
        raise RuntimeError(changed)
    statuses, per_s = changed
    wrong = {status: count for status, count in statuses.items() if status != "200"}
    return figures | {"writes_per_s": round(per_s, 1)} | ({"bad_writes": wrong} if wrong else {})


def _change_inventories(service: Service, dataset: Dataset, ended: Any) -> tuple[dict[str, int], float]:
    """Update host inventories in a loop until `ended` is set; return the counts by status, and the rate."""
    api, statuses = service.api(), Counter[str]()
    stock = dataset.vcpu_inventory
    started = time.perf_counter()
    while not ended.is_set():
        count = sum(statuses.values())
        provider = f"/resource_providers/{dataset.get_vcpu_provider(count % min(50, dataset.hosts))}"
        generation = api.call("GET", provider)["generation"]
        body = {
            "resource_provider_generation": generation,
            "total": stock.total,
            "allocation_ratio": stock.ratio,
            "max_unit": stock.total - count % 2,
        }
        status, _, _ = api.send("PUT", f"{provider}/inventories/VCPU", body)
        statuses[str(status)] += 1
    return dict(statuses), sum(statuses.values()) / (time.perf_counter() - started)


@contextmanager
def _measure_usage(service: Service) -> Iterator[Figures]:
    """Measure the block like `measure_usage`, and add the database's CPU seconds as `database`."""
    before = service.database_cpu()
    with measure_usage(service) as meter:
        yield meter
    meter["database"] = service.database_cpu() - before


def _summarize_requests(sent: list[RequestSample], meter: Figures, expected_status: int) -> Figures:
    good = [seconds for status, _, seconds in sent if status == expected_status]
    bad = Counter(str(status) for status, _, _ in sent if status != expected_status)
    if not good:
        return {"bad": dict(bad)}
    began = min(started for _, started, _ in sent)
    ended = max(started + seconds for _, started, seconds in sent)
    figures = _summarize_latencies(good, meter) | {"per_s": round(len(good) / (ended - began), 1)}
    return figures | ({"bad": dict(bad)} if bad else {})


def _summarize_latencies(durations: list[float], meter: Figures) -> Figures:
    def each(name: str) -> float:
        return float(round(meter[name] / len(durations) * 1000, 2))

    figures = {
        "n": len(durations),
        "p50": percentile(durations, 50, 2),
        "p99": percentile(durations, 99, 2),
        "cpu": each("cpu"),
        "foreign": meter["foreign"],
    }
    return figures | ({"database": each("database")} if meter["database"] else {})
