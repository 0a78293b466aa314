"""Kilonova's operation that creates many providers at once."""

import pytest

from kilonova.core import ids

PATH = "/kilonova/resource_providers"


def build_provider(name, **changes):
    inventories = {"VCPU": {"total": 8, "allocation_ratio": 2.0}}
    return {"uuid": ids.new_uuid(), "name": name, "inventories": inventories, "traits": ["COMPUTE_NODE"]} | changes


def list_names(client, query=""):
    return sorted(row["name"] for row in client("GET", f"/resource_providers{query}").body["resource_providers"])


def test_providers_are_created_with_their_inventories_and_traits(client):
    assert list_names(client, "?resources=VCPU:1") == []  # builds the snapshot, which must learn of the new ones
    providers = [build_provider("a"), build_provider("b", traits=[]), build_provider("c", inventories={})]
    assert client("POST", PATH, {"resource_providers": providers}).status == 204
    assert list_names(client, "?resources=VCPU:16") == ["a", "b"]
    assert list_names(client, "?required=COMPUTE_NODE") == ["a", "c"]


@pytest.mark.parametrize(
    ("changes", "status"),
    [
        ({"name": "first"}, 409),
        ({"traits": ["CUSTOM_UNKNOWN"]}, 400),
        ({"inventories": {"CUSTOM_UNKNOWN": {"total": 1}}}, 400),
        ({"inventories": {"VCPU": {"total": 1, "reserved": 2}}}, 400),
        ({"parent_provider_uuid": "00000000-0000-0000-0000-000000000001"}, 400),
    ],
)
def test_no_provider_is_created_if_one_is_refused(client, changes, status):
    body = {"resource_providers": [build_provider("first"), build_provider("second") | changes]}
    assert (client("POST", PATH, body).status, list_names(client)) == (status, [])


def test_it_needs_the_rights_of_the_single_operations(client):
    body = {"resource_providers": [build_provider("a")]}
    assert client.by(roles=["member"], project_id="p", user_id="u")("POST", PATH, body).status == 403
    assert client.nobody()("POST", PATH, body).status == 401
