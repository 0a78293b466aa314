"""Flavors through the API."""

from __future__ import annotations

from tests.support.compute_client import ComputeClient


def test_a_new_private_flavor_is_open_to_no_project(admin: ComputeClient) -> None:
    body = {"flavor": {"name": "secret", "ram": 64, "vcpus": 1, "disk": 1, "os-flavor-access:is_public": False}}
    flavor = admin.ok("POST", "/flavors", body)["flavor"]["id"]
    try:
        assert admin.get(f"/flavors/{flavor}/os-flavor-access") == {"flavor_access": []}
        granted = admin.ok("POST", f"/flavors/{flavor}/action", {"addTenantAccess": {"tenant": admin.project}})
        assert granted == {"flavor_access": [{"flavor_id": flavor, "tenant_id": admin.project}]}
    finally:
        admin.ok("DELETE", f"/flavors/{flavor}", status=202)
