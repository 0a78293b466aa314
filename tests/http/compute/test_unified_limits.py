"""`[quota] driver = nova.quota.UnifiedLimitsDriver`: the identity service has the limits of compute."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.cloud import start_cloud
from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare, build_server_body, delete

REGISTERED = {"servers": 2, "class:VCPU": 3, "server_key_pairs": 1, "server_groups": 0, "server_metadata_items": 1}


@pytest.fixture(scope="module")
def clients(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[ComputeClient, ComputeClient]]:
    """An administrator and a member in a cloud with these limits."""
    config = "[quota]\ndriver = nova.quota.UnifiedLimitsDriver\n"
    with start_cloud(tmp_path_factory.mktemp("state"), hosts=1, config=config) as cloud:
        refused = cloud.demo.refused(403, "POST", "/servers", build_server_body(cloud.demo))
        assert "already used 0 of 0 servers" in refused, "a resource that needs a limit has none without one"
        for name, limit in REGISTERED.items():
            row = {"service_id": compute(cloud.admin), "resource_name": name, "default_limit": limit}
            cloud.admin.ok("POST", "/v3/registered_limits", {"registered_limits": [row]}, service="/identity")
        yield cloud.admin, cloud.demo


def compute(admin: ComputeClient) -> str:
    """The id of the compute service."""
    return str(admin.get("/v3/services?type=compute", service="/identity")["services"][0]["id"])


def test_servers_are_counted_with_their_resources(clients: tuple[ComputeClient, ComputeClient]) -> None:
    _, member = clients
    first = boot_bare(member)
    refused = member.refused(403, "POST", "/servers", build_server_body(member, min_count=2))
    assert "Quota exceeded for servers: Requested 2, but already used 1 of 2 servers." in refused
    refused = member.refused(403, "POST", "/servers", build_server_body(member, flavorRef="4"))
    assert "Quota exceeded for class:VCPU: Requested 4, but already used 1 of 3 class:VCPU." in refused
    delete(member, first["id"])


def test_a_project_has_limits_of_its_own(clients: tuple[ComputeClient, ComputeClient]) -> None:
    admin, member = clients
    row = {"service_id": compute(admin), "resource_name": "server_groups", "resource_limit": 1}
    group = {"server_group": {"name": "g", "policies": ["affinity"]}}
    member.refused(403, "POST", "/os-server-groups", group)
    limits = {"limits": [row | {"project_id": member.project}]}
    admin.ok("POST", "/v3/limits", limits, service="/identity")
    member.ok("POST", "/os-server-groups", group)
    member.refused(403, "POST", "/os-server-groups", group)


def test_other_resources_have_limits_too(clients: tuple[ComputeClient, ComputeClient]) -> None:
    _, member = clients
    member.ok("POST", "/os-keypairs", {"keypair": {"name": "one"}})
    member.refused(403, "POST", "/os-keypairs", {"keypair": {"name": "two"}})
    member.refused(403, "POST", "/servers", build_server_body(member, metadata={"a": "1", "b": "2"}))


def test_quota_sets_show_the_limits_and_cannot_change_them(clients: tuple[ComputeClient, ComputeClient]) -> None:
    admin, member = clients
    path = f"/os-quota-sets/{member.project}"
    shown = member.get(path)["quota_set"]
    assert (shown["instances"], shown["cores"], shown["ram"], shown["key_pairs"]) == (2, 3, -1, 1)
    assert member.get(f"{path}/defaults")["quota_set"]["instances"] == 2
    assert member.get("/limits")["limits"]["absolute"]["maxTotalInstances"] == 2
    for method, body in (("PUT", {"quota_set": {"instances": 5}}), ("DELETE", None)):
        assert "openstack limit" in admin.refused(400, method, path, body)
    admin.refused(400, "PUT", "/os-quota-class-sets/default", {"quota_class_set": {"instances": 5}})
