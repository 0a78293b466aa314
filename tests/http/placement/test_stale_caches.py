"""A process that cached a deleted provider, class or trait neither uses it nor confuses it with a new one."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

import pytest
import sqlalchemy as sa

from kilonova.core import ids
from kilonova.placement.app import make_app
from tests.http.placement.conftest import PlacementClient, allocation

CANDIDATES = "/allocation_candidates?resources=VCPU:1"


@pytest.fixture
def other(client: PlacementClient) -> PlacementClient:
    """Another process on the same database."""
    return PlacementClient(make_app(client.app.service.api.database))


# -- providers -------------------------------------------------------------------------------------------------------


def _forget_ids(client: PlacementClient) -> None:
    with client.app.service.api.database.write() as connection:
        connection.execute(sa.text("UPDATE sqlite_sequence SET seq = 0"))


@pytest.mark.parametrize("before", [lambda _: None, _forget_ids], ids=["new id", "id of the deleted one"])
def test_a_provider_that_follows_a_deleted_one_is_found_and_may_have_children(
    client: PlacementClient, before: Callable[[PlacementClient], None]
) -> None:
    old = client.provider("old", VCPU=1)
    assert client("GET", CANDIDATES).status == 200
    assert client("DELETE", f"/resource_providers/{old}").status == 204
    before(client)
    new = client.provider("new", VCPU=1)
    assert list(client("GET", CANDIDATES).body["provider_summaries"]) == [new]
    assert list(client("GET", f"{CANDIDATES}&in_tree={new}").body["provider_summaries"]) == [new]
    assert client("GET", f"{CANDIDATES}&in_tree={old}").body["provider_summaries"] == {}
    child = client.provider("child", new)
    assert set(client("GET", CANDIDATES).body["provider_summaries"]) == {new, child}


# -- classes and traits ----------------------------------------------------------------------------------------------


def _traits(client: PlacementClient, host: str) -> Any:
    return client(
        "PUT",
        f"/resource_providers/{host}/traits",
        {"traits": ["CUSTOM_OLD"], "resource_provider_generation": client.generation(host)},
    )


def _inventories(client: PlacementClient, host: str) -> Any:
    body = {"inventories": {"CUSTOM_OLD": {"total": 1}}, "resource_provider_generation": client.generation(host)}
    return client("PUT", f"/resource_providers/{host}/inventories", body)


def _inventory(client: PlacementClient, host: str) -> Any:
    return client("POST", f"/resource_providers/{host}/inventories", {"resource_class": "CUSTOM_OLD", "total": 1})


def _allocations(client: PlacementClient, host: str) -> Any:
    return client.claim(ids.new_uuid(), {host: {"CUSTOM_OLD": 1}})


def _reshape(client: PlacementClient, host: str) -> Any:
    stock = {"resource_provider_generation": client.generation(host), "inventories": {"CUSTOM_OLD": {"total": 1}}}
    return client.by(roles=["service"])("POST", "/reshaper", {"inventories": {host: stock}, "allocations": {}})


def _reshape_allocations(client: PlacementClient, host: str) -> Any:
    stock = {"resource_provider_generation": client.generation(host), "inventories": {"VCPU": {"total": 1}}}
    body = {"inventories": {host: stock}, "allocations": {ids.new_uuid(): allocation({host: {"CUSTOM_OLD": 1}})}}
    return client.by(roles=["service"])("POST", "/reshaper", body)


USES: Final = (_traits, _inventories, _inventory, _allocations, _reshape, _reshape_allocations)


@pytest.mark.slow(sample=10)
@pytest.mark.parametrize("follower", [None, "CUSTOM_NEW"])
@pytest.mark.parametrize("by_another", [False, True], ids=["here", "by another process"])
@pytest.mark.parametrize("use", USES, ids=lambda use: use.__name__.strip("_"))
def test_a_deleted_name_is_refused_and_no_other_is_stored(
    client: PlacementClient,
    other: PlacementClient,
    use: Callable[[PlacementClient, str], Any],
    by_another: bool,
    follower: str | None,
) -> None:
    kind = "traits" if use is _traits else "resource_classes"
    assert client("PUT", f"/{kind}/CUSTOM_OLD").status == 201
    host = client.provider("host", VCPU=1)
    assert client("GET", CANDIDATES).status == 200  # the process knows the name now
    deleting = other if by_another else client
    assert deleting("DELETE", f"/{kind}/CUSTOM_OLD").status == 204
    if follower:
        assert deleting("PUT", f"/{kind}/{follower}").status == 201
    refused = use(client, host)
    assert refused.status == 400
    assert refused.body["errors"][0]["detail"].endswith(
        "No such trait CUSTOM_OLD." if use is _traits else "No such resource class CUSTOM_OLD."
    )
    assert client("GET", f"/resource_providers/{host}/traits").body["traits"] == []
    assert list(client("GET", f"/resource_providers/{host}/inventories").body["inventories"]) == ["VCPU"]
    assert client("GET", f"/resource_providers/{host}/allocations").body["allocations"] == {}


def test_a_renamed_class_is_not_known_by_its_old_name(client: PlacementClient, other: PlacementClient) -> None:
    client("PUT", "/resource_classes/CUSTOM_OLD")
    host = client.provider("host", CUSTOM_OLD=1)
    assert client("GET", CANDIDATES).status == 200
    assert other.at("1.6")("PUT", "/resource_classes/CUSTOM_OLD", {"name": "CUSTOM_NEW"}).status == 200
    assert _allocations(client, host).status == 400
    assert client.claim(ids.new_uuid(), {host: {"CUSTOM_NEW": 1}}).status == 204


def test_a_path_that_names_a_deleted_class_is_not_found(client: PlacementClient) -> None:
    path = f"/resource_providers/{client.provider('host')}/inventories/CUSTOM_OLD"
    for method, body in (("PUT", {"total": 1, "resource_provider_generation": 0}), ("DELETE", None)):
        refused = client(method, path, body)
        assert (refused.status, refused.body["errors"][0]["detail"]) == (404, "No such resource class CUSTOM_OLD.")
