"""The resource tracker against the real Placement application, through the production client."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kilonova.agent.persistent_state import AgentState
from kilonova.agent.resource_tracker import ResourceTracker
from kilonova.agent.settings import AgentSettings
from kilonova.clients.placement import HttpPlacement
from kilonova.clients.rest import FixedToken, RestClient
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.http.transport import WsgiTransport
from kilonova.placement.app import make_app
from kilonova.virt.simulated.driver import SimulatedDriver
from tests.databases import create_sqlite
from tests.support.waiting import wait_until


class WriteCountingApp:
    """A WSGI wrapper that authenticates requests to Placement as an admin and counts the writes."""

    def __init__(self, app: Any) -> None:
        self._app, self.writes = app, 0

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Any:
        self.writes += environ["REQUEST_METHOD"] != "GET"
        environ["SCRIPT_NAME"] = "/placement"
        environ["kilonova.context"] = Context(
            request_id=ids.new_request_id(), overwrite=False, roles=["admin"], project_id="p", user_id="u"
        )
        return self._app(environ, start_response)


@pytest.fixture
def app(tmp_path: Path) -> Iterator[WriteCountingApp]:
    database = create_sqlite(tmp_path / "placement.db", "placement")
    yield WriteCountingApp(make_app(database))
    database.dispose()


def client(app: WriteCountingApp) -> HttpPlacement:
    return HttpPlacement(RestClient("placement", "http://local", WsgiTransport(app), FixedToken("token")))


def run_tracker(
    app: WriteCountingApp, directory: Path, count: int = 3, disabled: tuple[str, ...] = ()
) -> SimulatedDriver:
    """Start a resource tracker, wait until it has synchronised its hosts with Placement, and stop it."""
    driver = SimulatedDriver(str(directory / "guests.db"), hosts=count)
    tracker = ResourceTracker(client(app), driver, AgentState(directory), AgentSettings())
    tracker.set_disabled(driver.hosts(), disabled)
    tracker.start(driver.hosts())
    tracker.update(driver.hosts())
    wait_until(lambda: tracker.idle)
    tracker.stop()
    assert tracker.idle
    return driver


def test_placement_offers_new_hosts_and_a_restart_writes_nothing(app: WriteCountingApp, tmp_path: Path) -> None:
    driver = run_tracker(app, tmp_path)
    found = client(app).get_allocation_candidates("resources=VCPU:8,MEMORY_MB:16384,DISK_GB:160&required=COMPUTE_NODE")
    assert found is not None
    assert set(found.provider_summaries) == {driver.identity(host).uuid for host in driver.hosts()}
    assert app.writes == 9
    run_tracker(app, tmp_path)
    assert app.writes == 9


def test_an_agent_that_lost_its_memory_finds_its_providers_and_keeps_what_others_set(
    app: WriteCountingApp, tmp_path: Path
) -> None:
    uuid = run_tracker(app, tmp_path, 1).identity("sim-0001").uuid
    placement = client(app)
    placement.ensure_trait("CUSTOM_FAST")
    names, generation = placement.get_traits(uuid)
    placement.set_traits(uuid, [*names, "CUSTOM_FAST"], generation)
    for path in tmp_path.glob("agent.db*"):
        path.unlink()
    run_tracker(app, tmp_path, 1, disabled=("sim-0001",))
    assert {"CUSTOM_FAST", "COMPUTE_STATUS_DISABLED", "OWNER_NOVA"} <= set(placement.get_traits(uuid)[0])
    assert placement.get_inventory(uuid)[0]["MEMORY_MB"]["reserved"] == 512
