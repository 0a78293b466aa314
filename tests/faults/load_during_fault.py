"""Sends requests from eight threads during a machine fault, and checks that the cloud recovers afterwards.

KILONOVA_TEST_FAULT_SECONDS says how long each fault lasts (default 3); `make attacks` has it long.
"""

from __future__ import annotations

import math
import os
import threading
import time
import traceback
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from kilonova.http.transport import WsgiTransport
from tests.support.api_client import Response
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.compute_client import login
from tests.support.concurrency import run_threads
from tests.support.resources import delete, image, wait_for_status
from tests.support.waiting import wait_until

SECONDS = float(os.environ.get("KILONOVA_TEST_FAULT_SECONDS", "3"))
WORKERS = 8  # threads that ask, as many as an HTTP server may have
PAUSE = SECONDS / 42  # between requests, so that the ordered servers fit on the hosts, however fast the machine is
TIMED = "KILONOVA_TEST_FAULT_SECONDS" in os.environ  # only the last tier measures latency
ANSWERED_WITHIN = 4.0 if TIMED else math.inf  # seconds: two, and as much for a busy machine that runs the test
SOUND_WITHIN = 10.0 if TIMED else 120.0
BUILT_WITHIN = 120.0  # seconds for all the servers that were ordered meanwhile

Ask = Callable[[], Response]


@contextmanager
def cloud(directory: Path, config: str = "") -> Iterator[RunningCloud]:
    """A cloud whose users may have as many servers as they like."""
    with start_cloud(directory, config="[quota]\ninstances = -1\ncores = -1\nram = -1\n" + config) as here:
        yield here


def build_usual_requests(here: RunningCloud) -> dict[str, Ask]:
    """Requests of three kinds: one that reads, one that writes to several databases, and one that makes a token."""
    demo = here.demo.at("2.37")
    server = {"name": "s", "flavorRef": "42", "imageRef": image(demo), "networks": "none", "user_data": "QUJD" * 5000}
    body = {"server": server}  # large enough that its databases have to grow
    user = {"name": "demo", "domain": {"id": "default"}, "password": "opensesame"}
    identity = {"auth": {"identity": {"methods": ["password"], "password": {"user": user}}}}
    return {
        "read": lambda: demo.request("GET", "/servers"),
        "write": lambda: demo.request("POST", "/servers", body),
        "login": lambda: demo.request("POST", "/v3/auth/tokens", identity, service="/identity"),
    }


class RequestResult(NamedTuple):
    """The kind and the result of one request."""

    kind: str
    seconds: float
    answer: Response


class RequestResults(list[RequestResult]):
    """The results of all requests sent during a fault."""

    def of(self, kind: str) -> list[RequestResult]:
        """The requests of one kind."""
        return [one for one in self if one.kind == kind]

    def refused(self, kind: str) -> int:
        """Return how many requests of a kind were refused with a request to retry."""
        return sum(one.answer.status == 503 for one in self.of(kind))

    def check(self) -> None:
        """Assert that every request succeeded, or got a timely 503 with Retry-After."""
        for kind, seconds, answer in self:
            assert 200 <= answer.status < 300 or answer.status == 503, (kind, answer)
            assert answer.status != 503 or "retry-after" in answer.headers, (kind, answer)
            assert answer.status != 503 or seconds < ANSWERED_WITHIN, (kind, seconds)


def send_requests_continuously(kinds: Mapping[str, Ask], seconds: float = SECONDS) -> RequestResults:
    """Requests of all kinds in turn, from as many threads as a server has, for so long."""
    seen, names, end = RequestResults(), list(kinds), time.monotonic() + seconds

    def work(number: int) -> None:
        while time.monotonic() < end:
            kind, began = names[number % len(names)], time.monotonic()
            try:
                answer = kinds[kind]()
            except Exception as error:  # a connection that is broken off, over HTTP
                answer = Response(0, {}, "".join(traceback.format_exception(error)).encode())
            seen.append(RequestResult(kind, time.monotonic() - began, answer))
            number += 1
            time.sleep(PAUSE)

    run_threads([threading.Thread(target=work, args=(number,)) for number in range(WORKERS)])
    return seen


@contextmanager
def assert_recovers(here: RunningCloud) -> Iterator[None]:
    """Assert that no product thread dies in the block, and that the cloud works again within ten seconds.

    No server may be lost, stuck or failed.
    """
    ours = [thread for thread in threading.enumerate() if not thread.name.startswith(("Thread-", "agent-tracker"))]
    yield
    end = time.monotonic() + SOUND_WITHIN
    asks = build_usual_requests(here)
    for kind in asks:
        wait_until(lambda kind=kind: asks[kind]().status < 300, end - time.monotonic())
    assert [thread.name for thread in ours if not thread.is_alive()] == []
    login(WsgiTransport(here.cloud.app), "demo", "demo")
    servers = [server["id"] for server in here.demo.get("/servers")["servers"]]
    for server in servers:
        wait_for_status(here.demo, server, "ACTIVE", BUILT_WITHIN)
    delete(here.demo, *servers)
