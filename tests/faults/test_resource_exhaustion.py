"""Without file descriptors or memory, requests get 503 with Retry-After, and the cloud recovers afterwards."""

from __future__ import annotations

import itertools
import os
import resource
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from kilonova.sql.engine import Database
from tests.faults.load_during_fault import assert_recovers, build_usual_requests, cloud, send_requests_continuously
from tests.support.api_client import Response
from tests.support.compute_client import BASE
from tests.support.resources import IMAGE, image

pytestmark = pytest.mark.background_errors


@contextmanager
def no_more_files() -> Iterator[None]:
    """Nothing can be opened in this process."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    lowest = os.open(os.devnull, os.O_RDONLY)
    os.close(lowest)
    resource.setrlimit(resource.RLIMIT_NOFILE, (lowest, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def test_a_cloud_outlives_a_lack_of_file_descriptors(tmp_path: Path) -> None:
    with cloud(tmp_path / "state") as here:
        picture = f"{BASE}{IMAGE}/images/{image(here.demo)}/file"

        def download() -> Response:
            status, headers, _ = here.demo.transport.send("GET", picture, {"X-Auth-Token": here.demo.token}, None)
            return Response(status, headers, b"")

        asks = build_usual_requests(here) | {"download": download}
        with assert_recovers(here):
            with no_more_files():
                seen = send_requests_continuously(asks)
            seen.check()
            assert seen.refused("download") == len(seen.of("download"))


@contextmanager
def little_memory(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Every fifth time that a thread of this process uses a database, there is no memory."""
    count = itertools.count()

    def scarce(function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **more: Any) -> Any:
            if next(count) % 5 == 0:
                raise MemoryError
            return function(*arguments, **more)

        return call

    with monkeypatch.context() as patch:
        patch.setattr(Database, "read", scarce(Database.read))
        patch.setattr(Database, "write", scarce(Database.write))
        yield


@pytest.mark.full
def test_a_cloud_outlives_a_lack_of_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with cloud(tmp_path / "state") as here:
        asks = build_usual_requests(here)
        with assert_recovers(here):
            with little_memory(monkeypatch):
                seen = send_requests_continuously(asks)
            seen.check()
            assert seen.refused("read")
            assert seen.refused("write")
