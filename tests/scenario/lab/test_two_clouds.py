"""Two clouds run in one process without shared state, each with its own clock and seed."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from kilonova.all_in_one.up_process import all_in_one
from kilonova.core import clock, ids
from kilonova.http.transport import WsgiTransport
from tests.support.clock import AdjustableClock
from tests.support.cloud import settings
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import boot_bare

pytestmark = pytest.mark.integration


@contextmanager
def cloud(folder: Path, days: int, seed: int) -> Iterator[tuple[ComputeClient, clock.Clock]]:
    """A cloud that lives some days later, with a member of its project demo."""
    time = AdjustableClock(seconds=days * 86400, running=True)
    with clock.use(time):
        ids.seed(seed)
        made = all_in_one(settings(folder, hosts=1 + days))
        made.start(listen=False)
        ids.seed(None)
        demo = login(WsgiTransport(made.app), "demo", "demo")
    try:
        yield demo, time
    finally:
        with clock.use(time):
            made.stop()


@pytest.fixture(scope="module")
def clouds(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[tuple[ComputeClient, clock.Clock]]]:
    """Two clouds: one on today's date, and one whose clock is three days ahead."""
    folder = tmp_path_factory.mktemp("clouds")
    with ExitStack() as both:
        yield [both.enter_context(cloud(folder / str(days), days, seed=7)) for days in (0, 3)]


def test_two_clouds_in_one_process_have_their_own_time_and_their_own_servers(
    clouds: list[tuple[ComputeClient, clock.Clock]],
) -> None:
    servers = []
    for demo, time in clouds:
        with clock.use(time):
            servers.append(boot_bare(demo))
    assert [server["status"] for server in servers] == ["ACTIVE", "ACTIVE"]
    today, later = (datetime.fromisoformat(str(server["OS-SRV-USG:launched_at"])) for server in servers)
    assert timedelta(days=2.9) < later - today < timedelta(days=3.1)
    for (demo, time), other in zip(clouds, reversed(servers), strict=True):
        with clock.use(time):
            assert demo.status("GET", f"/servers/{other['id']}") == 404


def test_clouds_with_the_same_seed_make_the_same_ids(clouds: list[tuple[ComputeClient, clock.Clock]]) -> None:
    assert len({demo.project for demo, _ in clouds}) == 1
