"""Changes to the catalogue survive a start, and do not affect the deployment's own calls."""

from __future__ import annotations

from kilonova.embedded.identity.bootstrap import bootstrap
from kilonova.embedded.identity.in_process_auth import DirectTokens
from kilonova.embedded.identity.model import Identity
from tests.http.identity.client import BASE, PASSWORD, SERVICE_PASSWORD, IdentityClient, id_of, login

MOVED, OWN = "http://127.0.0.1:2", "http://127.0.0.1:3"


def start(identity: Identity, base_url: str = MOVED) -> None:
    limits = {"image": {"image_count_total": 5}}
    bootstrap(identity, admin_password=PASSWORD, service_password=SERVICE_PASSWORD, base_url=base_url, limits=limits)


def list_endpoints(admin: IdentityClient, service: str) -> dict[str, dict]:
    return {row["interface"]: row for row in admin.get(f"/v3/endpoints?service_id={service}")["endpoints"]}


def test_a_start_keeps_changed_and_deleted_endpoints(identity: Identity, admin: IdentityClient) -> None:
    nova = id_of(admin, "services", "nova")
    before = list_endpoints(admin, nova)
    admin.ok("PATCH", f"/v3/endpoints/{before['internal']['id']}", {"endpoint": {"url": OWN}})
    admin.ok("DELETE", f"/v3/endpoints/{before['admin']['id']}")
    admin.ok("PATCH", f"/v3/services/{nova}", {"service": {"type": "renamed"}})
    for address in (MOVED, BASE):
        start(identity, address)
        urls = {name: row["url"] for name, row in list_endpoints(admin, nova).items()}
        assert urls == {"public": f"{address}/compute/v2.1", "internal": OWN}
        assert admin.get("/v3/services?type=compute")["services"] == []
        assert DirectTokens(identity, "nova").endpoint(["compute"], ["internal"], None, None) == urls["public"]


def test_a_start_leaves_a_second_service_of_a_type_alone(identity: Identity, admin: IdentityClient) -> None:
    glance, second = id_of(admin, "services", "glance"), admin.make("service", type="image", name="second")["id"]
    endpoint = admin.make("endpoint", service_id=second, interface="public", region_id="RegionOne", url=OWN)
    start(identity)
    assert [row["service_id"] for row in admin.get("/v3/registered_limits")["registered_limits"]] == [glance]
    admin.ok("DELETE", f"/v3/services/{glance}")
    start(identity)
    assert [row["id"] for row in admin.get("/v3/services?type=image")["services"]] == [second]
    assert list_endpoints(admin, second) == {"public": endpoint}
    assert admin.get("/v3/registered_limits")["registered_limits"] == []


def test_an_added_service_is_found_and_needs_a_project_for_its_placeholder(
    identity: Identity, admin: IdentityClient
) -> None:
    service = admin.make("service", type="key-manager")["id"]
    admin.make("endpoint", service_id=service, interface="internal", url=OWN)
    admin.make("endpoint", service_id=service, interface="public", url=f"{OWN}/%(tenant_id)s")
    assert DirectTokens(identity, "nova").endpoint(["key-manager"], ["internal"], None, None) == OWN
    system = {"X_Subject_Token": login(admin, "admin", scope={"system": {"all": True}}).token}
    catalogue = admin.get("/v3/auth/tokens", **system)["token"]["catalog"]
    assert [[row["url"] for row in entry["endpoints"]] for entry in catalogue if entry["id"] == service] == [[OWN]]


def test_a_default_image_limit_is_overridden_in_the_default_region(identity: Identity, admin: IdentityClient) -> None:
    start(identity)
    (registered,) = admin.get("/v3/registered_limits")["registered_limits"]
    limit = {name: registered[name] for name in ("service_id", "resource_name")}
    limit |= {"project_id": id_of(admin, "projects", "demo"), "resource_limit": 1}
    for region, status in ((admin.make("region")["id"], 403), ("RegionOne", 201)):
        assert admin.request("POST", "/v3/limits", {"limits": [limit | {"region_id": region}]}).status == status
    assert admin.request("DELETE", f"/v3/registered_limits/{registered['id']}").status == 403
