"""Definitions of metadata, as Horizon's dialogs ask for them."""

from __future__ import annotations

import pytest

from kilonova.compute.extra_spec_rules import validate
from tests.http.images.client import ImageClient

LIST = "/v2/metadefs/namespaces"


@pytest.mark.parametrize(
    "kind",
    [
        *(f"OS::Nova::{name}" for name in ("Aggregate", "Flavor", "Server")),
        "OS::Glance::Image",
        *(f"OS::Cinder::{name}" for name in ("Volume", "Snapshot", "VolumeType")),
    ],
)
def test_each_type_with_a_dialog_in_horizon_has_definitions(demo: ImageClient, kind: str) -> None:
    """Horizon 27 cannot open the dialog for a type without any."""
    found = demo.get(f"{LIST}?resource_types={kind}&sort_key=namespace&sort_dir=asc&limit=1000")["namespaces"]
    assert found
    for namespace in found:
        (own,) = [one for one in namespace["resource_type_associations"] if one["name"] == kind]
        assert own.get("properties_target") == ("metadata" if kind == "OS::Nova::Server" else None)
        properties = demo.get(f"{namespace['self']}?resource_type={kind}")["properties"]
        assert properties
        assert all(key.startswith(own.get("prefix", "")) for key in properties)


def test_namespaces_fit_the_schema_that_clients_read_first(demo: ImageClient) -> None:
    listed = demo.get(LIST)
    schema = demo.get(listed["schema"])["properties"]["namespaces"]["items"]
    assert schema == demo.get("/v2/schemas/metadefs/namespace")
    names = [one["namespace"] for one in listed["namespaces"]]
    assert names == sorted(names)
    assert [one["namespace"] for one in demo.get(f"{LIST}?sort_dir=desc")["namespaces"]] == names[::-1]
    for name in names:
        assert demo.get(f"{LIST}/{name}").keys() == schema["properties"].keys()


def test_compute_accepts_the_values_that_are_offered_for_flavors(demo: ImageClient) -> None:
    for namespace in demo.get(f"{LIST}?resource_types=OS::Nova::Flavor")["namespaces"]:
        shown = demo.get(f"{namespace['self']}?resource_type=OS::Nova::Flavor")
        for key, definition in shown["properties"].items():
            for value in definition["enum"]:
                validate({key: value})


def test_definitions_are_built_in(admin: ImageClient) -> None:
    assert admin.request("GET", f"{LIST}/nothing").status == 404
    assert admin.request("POST", LIST, {"namespace": "mine"}).status in (404, 405)
    types = [row["name"] for row in admin.get("/v2/metadefs/resource_types")["resource_types"]]
    assert "OS::Nova::Flavor" in types


def test_the_list_of_namespaces_is_filtered_and_paged(demo) -> None:
    path = "/v2/metadefs/namespaces"
    names = sorted(row["namespace"] for row in demo.get(path)["namespaces"])
    first = demo.get(f"{path}?sort_key=namespace&limit=1")
    assert [page["namespaces"][0]["namespace"] for page in (first, demo.get(first["next"]))] == names[:2]
    assert demo.get(f"{path}?visibility=private")["namespaces"] == []
    assert demo.request("GET", f"{path}?sort_key=colour").status == 400
