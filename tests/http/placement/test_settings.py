"""The settings of the Placement service change what it answers."""

from __future__ import annotations

from dataclasses import replace

import pytest

from kilonova.conf.groups import placement_api
from kilonova.core import ids
from kilonova.placement.app import make_app
from kilonova.placement.placement_context import PlacementSettings, load_settings
from kilonova.placement.store.claims import IncompleteConsumer
from tests.http.placement.conftest import PlacementClient


def _with(client: PlacementClient, made: PlacementSettings) -> PlacementClient:
    return replace(client, app=make_app(client.app.service.api.database, made))


def test_the_options_make_the_settings() -> None:
    group = type("Group", (), {option.dest: option.default for option in placement_api.OPTS})
    assert load_settings(group) == PlacementSettings(breadth=False)


@pytest.mark.parametrize(("cap", "limit", "count"), [(2, "", 2), (2, "&limit=1", 1), (2, "&limit=9", 2), (-1, "", 5)])
def test_candidates_are_capped(client: PlacementClient, cap: int, limit: str, count: int) -> None:
    for n in range(5):
        client.provider(f"host{n}", VCPU=1)
    found = _with(client, PlacementSettings(max_candidates=cap))(
        "GET", f"/allocation_candidates?resources=VCPU:1{limit}"
    )
    assert len(found.body["allocation_requests"]) == count


def test_random_candidates_are_a_choice_of_all(client: PlacementClient) -> None:
    for n in range(20):
        client.provider(f"host{n}", VCPU=1)
    chosen = _with(client, PlacementSettings(randomize=True))
    seen = {chosen("GET", "/allocation_candidates?resources=VCPU:1&limit=3").data for _ in range(8)}
    assert len(seen) > 1


@pytest.mark.parametrize(("breadth", "trees"), [(True, 2), (False, 1)])
def test_the_strategy_decides_how_many_trees_are_used(client: PlacementClient, breadth: bool, trees: int) -> None:
    for n in range(2):
        host = client.provider(f"host{n}", VCPU=1)
        for child in range(2):
            client.provider(f"host{n}-{child}", host, SRIOV_NET_VF=1)
    found = _with(client, PlacementSettings(breadth=breadth))(
        "GET", "/allocation_candidates?resources=VCPU:1,SRIOV_NET_VF:1&limit=2"
    )
    assert len({one["root_provider_uuid"] for one in found.body["provider_summaries"].values()}) == trees


def test_an_owner_that_is_not_named_is_the_configured_one(client: PlacementClient) -> None:
    host, consumer = client.provider("host", VCPU=1), ids.new_uuid()
    other = _with(client, PlacementSettings(incomplete=IncompleteConsumer("nobody-project", "nobody-user")))
    body = {"allocations": [{"resource_provider": {"uuid": host}, "resources": {"VCPU": 1}}]}
    assert other.at("1.0")("PUT", f"/allocations/{consumer}", body).status == 204
    shown = client("GET", f"/allocations/{consumer}").body
    assert (shown["project_id"], shown["user_id"]) == ("nobody-project", "nobody-user")
