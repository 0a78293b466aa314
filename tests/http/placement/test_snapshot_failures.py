"""An error in Placement's in-memory snapshot fails no request: the snapshot is rebuilt and the error counted."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from kilonova.core import clock, ids
from kilonova.core.metrics import Meters
from kilonova.placement.app import make_app
from kilonova.placement.candidates import search, snapshot_update
from kilonova.placement.metrics import METRICS
from tests.http.placement.conftest import PlacementClient
from tests.unit.core.metric_values import read_samples

CANDIDATES = "/allocation_candidates?resources=VCPU:1"


@pytest.fixture
def metered(client: PlacementClient) -> PlacementClient:
    """A Placement service with metrics enabled and one host."""
    made = PlacementClient(make_app(client.app.service.api.database, meters=Meters(METRICS)))
    made.provider("host", VCPU=1)
    return made


def _failures(client: PlacementClient) -> dict[str, float]:
    numbers = read_samples(client.app.service.api.meters)
    return {what: n for (name, what), n in numbers.items() if name == "kilonova_placement_snapshot_failures_total"}


def test_a_snapshot_that_takes_no_changes_is_rebuilt_and_the_request_is_answered(
    metered: PlacementClient, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    assert metered("GET", CANDIDATES).status == 200
    metered.provider("second", VCPU=1)
    with monkeypatch.context() as patched:
        patched.setattr(snapshot_update, "_has_same_shape", _fail)
        patched.setattr(snapshot_update, "build", _without(snapshot_update.build, patched))
        assert len(metered("GET", CANDIDATES).body["provider_summaries"]) == 2
    assert _failures(metered) == {"update": 1}
    assert "It is rebuilt" in caplog.text


def _fail(*_: object, **__: object) -> None:
    raise KeyError("wrong")


def _without(work: Callable[..., Any], patched: pytest.MonkeyPatch) -> Callable[..., Any]:
    """Wrap a function so that the monkeypatches are undone before it runs."""

    def undone(*arguments: Any) -> Any:
        patched.undo()
        return work(*arguments)

    return undone


@pytest.mark.parametrize("path", [CANDIDATES, "/resource_providers?resources=VCPU:1"])
def test_a_snapshot_that_fails_a_request_is_rebuilt_and_the_request_is_answered(
    metered: PlacementClient, path: str
) -> None:
    assert metered("GET", path).status == 200
    metered.app.service.api.snapshots.latest.snapshot.info.clear()
    assert metered("GET", path).status == 200
    assert metered("GET", path).status == 200
    assert _failures(metered) == {"answer": 1}


def test_a_claim_is_written_although_the_snapshot_fails(metered: PlacementClient) -> None:
    host = metered("GET", "/resource_providers").body["resource_providers"][0]["uuid"]
    metered.app.service.api.snapshots.latest.snapshot.info.clear()
    assert metered.claim(ids.new_uuid(), {host: {"VCPU": 1}}).status == 204
    assert _failures(metered) == {"answer": 1}


def test_a_request_that_fails_with_every_snapshot_does_not_have_it_rebuilt_each_time(
    metered: PlacementClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(search, "find", _fail)
    snapshots, now = metered.app.service.api.snapshots, clock.monotonic()
    monkeypatch.setattr(clock, "monotonic", lambda: now)
    for _ in range(5):
        metered.provider(ids.new_uuid())
        assert metered("GET", CANDIDATES).status == 500
    assert snapshots.rebuilds == 2
    monkeypatch.undo()
    assert metered("GET", CANDIDATES).status == 200


def test_a_refused_request_does_not_cost_the_snapshot(metered: PlacementClient) -> None:
    assert metered("GET", "/allocation_candidates?resources=CUSTOM_NO:1").status == 400
    assert metered.app.service.api.snapshots.rebuilds == 1
    assert _failures(metered) == {}
