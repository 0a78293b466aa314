"""The header `Kilonova-Changes-Since`: a repeated query for allocation candidates gets the differences only."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from kilonova.core import ids
from kilonova.placement.app import make_app
from kilonova.placement.candidates import search
from kilonova.placement.placement_context import PlacementSettings
from tests.http.placement.conftest import PlacementClient

pytestmark = pytest.mark.slow(sample=2)
PATH = "/allocation_candidates?resources=VCPU:2"
WHOLE = {"allocation_requests", "provider_summaries"}


def _changes(client: PlacementClient, since: object = "none", path: str = PATH) -> dict[str, Any]:
    answer = client("GET", path, KILONOVA_CHANGES_SINCE=str(since))
    assert answer.status == 200, answer.data
    return answer.body


def _claim(client: PlacementClient, *hosts: str) -> None:
    for host in hosts:
        assert client.claim(ids.new_uuid(), {host: {"VCPU": 1}}).status == 204


def test_a_repeated_query_gets_the_trees_that_changed_only(client: PlacementClient) -> None:
    hosts = [client.provider(f"host{n}", VCPU=4) for n in range(3)]
    first = _changes(client)
    assert len(first["allocation_requests"]) == 3
    assert "changed" not in first
    _claim(client, hosts[1])
    second = _changes(client, first["position"])
    assert (second["changed"], list(second["provider_summaries"])) == ([hosts[1]], [hosts[1]])
    third = _changes(client, second["position"])
    assert (third["changed"], third["allocation_requests"]) == ([], [])


def test_a_tree_that_is_no_candidate_any_more_is_named_without_candidates(client: PlacementClient) -> None:
    hosts = [client.provider(f"host{n}", VCPU=2) for n in range(2)]
    first = _changes(client)
    _claim(client, hosts[0])
    second = _changes(client, first["position"])
    assert (second["changed"], second["allocation_requests"], second["provider_summaries"]) == ([hosts[0]], [], {})


def test_differences_are_not_offered_where_trees_depend_on_each_other(client: PlacementClient) -> None:
    client.provider("host", VCPU=4)
    client.traits(client.provider("storage", DISK_GB=100), "MISC_SHARES_VIA_AGGREGATE")
    assert _changes(client).keys() == WHOLE


def test_an_answer_without_the_header_has_its_two_members_only(client: PlacementClient) -> None:
    client.provider("host", VCPU=4)
    assert client("GET", PATH).body.keys() == WHOLE


def test_versions_that_have_no_mappings_ignore_the_header(client: PlacementClient) -> None:
    client.provider("host", VCPU=4)
    position = _changes(client)["position"]
    answer = _changes(client.at("1.33"), position)
    assert answer.keys() == WHOLE
    assert len(answer["allocation_requests"]) == 1


@pytest.mark.parametrize(("limit", "maximum"), [("&limit=2", -1), ("", 2)], ids=["of the request", "of the service"])
def test_differences_that_a_limit_would_cut_are_a_whole_answer(
    client: PlacementClient, limit: str, maximum: int
) -> None:
    limited = replace(client, app=make_app(client.app.service.api.database, PlacementSettings(max_candidates=maximum)))
    hosts = [client.provider(f"host{n}", VCPU=9) for n in range(4)]
    position = _changes(limited, path=PATH + limit)["position"]
    _claim(client, hosts[0])
    assert _changes(limited, position, PATH + limit)["changed"] == [hosts[0]]
    _claim(client, *hosts[1:])
    answer = _changes(limited, position, PATH + limit)
    assert "changed" not in answer
    assert len(answer["allocation_requests"]) == 2


def test_a_search_that_met_its_bound_is_never_taken_for_a_whole_answer(
    client: PlacementClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    hosts = [client.provider(f"host{n}", VCPU=9) for n in range(3)]
    position = _changes(client)["position"]
    _claim(client, hosts[0])
    find = search.find
    monkeypatch.setattr(search, "find", lambda *args, **more: replace(find(*args, **more), truncated=True))
    answer = _changes(client, position)
    assert answer.keys() == WHOLE
    assert len(answer["allocation_requests"]) == 3


@pytest.mark.parametrize(
    "value", ["", "-1", "+1", "1e3", "0x1", "1, 2", "9" * 18, "9" * 5000, "\xb2", "1\n", "None", "' OR 1=1"]
)
def test_a_position_that_the_service_did_not_give_gets_a_whole_answer(client: PlacementClient, value: str) -> None:
    client.provider("host", VCPU=4)
    answer = _changes(client, value)
    assert answer.keys() == {*WHOLE, "position"}
    assert len(answer["allocation_requests"]) == 1


def test_the_header_shows_nothing_to_those_who_may_not_search(client: PlacementClient) -> None:
    host = client.provider("host", VCPU=4)
    for who, status in ((client.by(roles=["member"], project_id="p", user_id="u"), 403), (client.nobody(), 401)):
        for since in ("none", "0", "1"):
            answer = who("GET", PATH, KILONOVA_CHANGES_SINCE=since)
            assert answer.status == status
            assert host.encode() not in answer.data
            assert b"position" not in answer.data
