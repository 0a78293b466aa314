"""Two Placement processes on one database: consistent reads, no double claims, no blocking by slow requests."""

from __future__ import annotations

import http.client
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from kilonova.core import ids, json
from tests.databases import KINDS
from tests.deploy.placement_client import HEADERS, PlacementClient
from tests.deploy.temporary_databases import databases
from tests.support.concurrency import run_threads
from tests.support.processes import Process, end

WRITERS, TURNS, HOT = 8, 10, 40


def _free_ports() -> tuple[int, int]:
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
        return int(one.getsockname()[1]), int(two.getsockname()[1])


@pytest.fixture(scope="module", params=KINDS)
def sides(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[PlacementClient, PlacementClient]]:
    """Two processes that believe whoever asks them, on an empty database of each kind."""
    folder: Path = tmp_path_factory.mktemp("placement")
    with ExitStack() as stack:
        url = f"sqlite:///{folder}/placement.db"
        if request.param != "sqlite":
            url = stack.enter_context(databases(request.param, ("placement",)))("placement")
        file = folder / "placement.conf"
        file.write_text(f"[api]\nauth_strategy = noauth2\n[placement_database]\nconnection = {url}\n")
        ports = _free_ports()
        processes = [
            Process(f"placement{n}", ["placement", "--config-file", str(file), "--port", str(port)], folder)
            for n, port in enumerate(ports)
        ]
        for process in processes:
            process.start()
        stack.callback(end, processes)
        for process in processes:
            process.says("ready: ")
        yield tuple(PlacementClient(f"http://127.0.0.1:{port}") for port in ports)


def test_eight_writers_through_two_processes_each_read_what_they_wrote_through_the_other(
    sides: tuple[PlacementClient, PlacementClient],
) -> None:
    hot = sides[0].provider("hot", VCPU=HOT)
    own = [sides[n % 2].provider(f"own{n}", VCPU=100) for n in range(WRITERS)]
    taken = [0] * WRITERS

    def work(n: int) -> None:
        for turn in range(TURNS):
            there, here = sides[(n + turn) % 2], sides[(n + turn + 1) % 2]
            consumer = ids.new_uuid()
            status, document = here.try_claim({own[n]: {"VCPU": 1}, hot: {"VCPU": 1}}, consumer)
            if status == 204:
                taken[n] += 1
            else:
                assert (status, document["errors"][0]["code"]) == (409, "placement.undefined_code"), document
                assert "exceed the capacity" in document["errors"][0]["detail"]
                here.claim({own[n]: {"VCPU": 1}}, consumer)
            assert own[n] in there.ok("GET", f"/allocations/{consumer}")["allocations"]
            summary = there.ok("GET", f"/allocation_candidates?resources=VCPU:1&in_tree={own[n]}")["provider_summaries"]
            assert summary[own[n]]["resources"]["VCPU"]["used"] == turn + 1

    run_threads([threading.Thread(target=work, args=(n,)) for n in range(WRITERS)])
    assert sum(taken) == HOT
    for side in sides:
        assert side.used(hot) == HOT
        assert [side.used(uuid) for uuid in own] == [TURNS] * WRITERS
        usages = side.ok("GET", "/usages?project_id=p1")["usages"]["INSTANCE"]
        assert usages == {"consumer_count": WRITERS * TURNS, "VCPU": HOT + WRITERS * TURNS}


def test_every_kind_of_write_through_one_process_is_seen_through_the_other_at_once(
    sides: tuple[PlacementClient, PlacementClient],
) -> None:
    one, two = sides
    for turn in range(6):
        here, there = (one, two) if turn % 2 else (two, one)
        root, trait, aggregate = here.provider(f"root{turn}", DISK_GB=9), f"CUSTOM_T{turn}", ids.new_uuid()
        child = there.provider(f"child{turn}", root, VCPU=4)

        def found(side: PlacementClient, condition: str) -> int:
            return len(
                side.ok("GET", f"/allocation_candidates?resources=DISK_GB:1,VCPU:1&{condition}")["allocation_requests"]
            )

        assert found(here, f"in_tree={child}") == 1
        here.ok("PUT", f"/traits/{trait}")
        there.ok("PUT", f"/resource_providers/{child}/traits", {"traits": [trait], "resource_provider_generation": 1})
        assert found(here, f"required={trait}") == 1
        here.ok(
            "PUT",
            f"/resource_providers/{root}/aggregates",
            {"aggregates": [aggregate], "resource_provider_generation": 1},
        )
        assert found(there, f"member_of={aggregate}") == 1
        here.ok("PUT", f"/resource_providers/{child}", {"name": f"child{turn}", "parent_provider_uuid": None})
        assert found(there, f"in_tree={child}") == 0
        there.ok("DELETE", f"/resource_providers/{child}")
        here.ok("DELETE", f"/traits/{trait}")
        assert there.status("GET", f"/allocation_candidates?resources=VCPU:1&required={trait}") == 400


def test_a_slow_request_does_not_block_other_requests(sides: tuple[PlacementClient, PlacementClient]) -> None:
    side = sides[0]
    root = side.provider("wide")
    for n in range(8):
        side.provider(f"wide{n}", root, VCPU=64)
    groups = "&".join(f"resources_{n}=VCPU:1" for n in range(8))
    begun, ended = threading.Event(), threading.Event()
    found: list[int] = []
    quick: list[bool] = []

    def slow() -> None:
        connection = http.client.HTTPConnection(side.url.removeprefix("http://"), timeout=60)
        begun.set()
        connection.request("GET", f"/allocation_candidates?{groups}&group_policy=none&in_tree_0={root}", None, HEADERS)
        answer = connection.getresponse()  # its head: the rest is only the way here
        ended.set()
        found.append(len(json.loads(answer.read())["allocation_requests"]))
        connection.close()

    asking = threading.Thread(target=slow)
    asking.start()
    assert begun.wait(60)
    while not ended.is_set():
        side.ok("GET", f"/allocation_candidates?resources=VCPU:1&in_tree={root}&limit=1")
        side.ok("GET", f"/resource_providers/{root}")
        quick.append(not ended.is_set())
    asking.join()
    assert found[0] > 10_000, "the request was not slow at all"
    assert any(quick), "nobody else was answered while the slow request ran"
