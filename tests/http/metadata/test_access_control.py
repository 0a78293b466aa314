"""A guest reads only its own metadata (signature, project and address checks) and writes its password once."""

from __future__ import annotations

from dataclasses import replace

import pytest

from kilonova.conf.load import load
from kilonova.core.errors import Unavailable
from kilonova.http.middleware import build_pipeline, load_settings
from kilonova.http.transport import WsgiTransport
from kilonova.metadata.app import MetadataApp
from kilonova.metadata.lookup import sign
from kilonova.metadata.settings import MetadataSettings
from tests.http.metadata.conftest import Guest, MetadataCloud
from tests.support.compute_client import ComputeClient
from tests.support.resources import boot_bare, delete, network
from tests.support.waiting import advance

pytestmark = pytest.mark.slow(sample=2)
PATH = "/openstack/latest/meta_data.json"
PASSWORD = "/openstack/latest/password"
UNKNOWN_ID = "11111111-2222-3333-4444-555555555555"


@pytest.mark.parametrize("name", ["X_Instance_ID", "X_Tenant_ID", "X_Instance_ID_Signature"])
def test_a_request_without_one_of_the_proxys_headers_is_bad(guest: Guest, name: str) -> None:
    answer = guest.request(PATH, "GET", None, **{name: ""})
    assert answer.status == 400
    assert name.replace("_", "-") in answer.data.decode()


@pytest.mark.parametrize("signature", [sign("another secret", "x"), "é", "0"])
def test_a_request_not_signed_with_the_secret_is_rejected(guest: Guest, signature: str) -> None:
    assert guest.request(PATH, X_Instance_ID_Signature=signature).status == 403
    assert guest.request(PATH, X_Instance_ID=UNKNOWN_ID).status == 403  # the signature is that of another server


def test_a_server_of_another_project_is_not_found(guest: Guest, place: MetadataCloud) -> None:
    assert guest.request(PATH).status == 200
    assert guest.request(PATH, X_Tenant_ID=place.admin.project).status == 404


def test_a_server_that_is_not_there_is_not_found(guest: Guest) -> None:
    secret = "between the proxy and us"
    for server in (UNKNOWN_ID, "no uuid", f"{UNKNOWN_ID}, {UNKNOWN_ID}"):
        assert guest.request(PATH, X_Instance_ID=server, X_Instance_ID_Signature=sign(secret, server)).status == 404


def test_without_a_proxy_the_source_address_identifies_the_server(guest: Guest, place: MetadataCloud) -> None:
    address = guest.server["addresses"]["private"][0]["addr"]
    assert place.straight(guest, address).json(PATH)["uuid"] == guest.server["id"]
    assert place.straight(guest, "127.101.99.99").request(PATH).status == 404
    assert place.straight(guest, "no address").request(PATH).status == 404


@pytest.mark.parametrize(("trusted", "status"), [(True, 200), (False, 404)])
def test_a_forwarded_address_identifies_the_server_only_if_proxy_headers_are_trusted(
    guest: Guest, place: MetadataCloud, trusted: bool, status: int
) -> None:
    conf = load(overrides={"oslo_middleware.enable_proxy_headers_parsing": trusted}, warn=False)
    app = build_pipeline(MetadataApp(place.api, MetadataSettings()), service="metadata", settings=load_settings(conf))
    headers = {"X-Forwarded-For": guest.server["addresses"]["private"][0]["addr"]}
    assert replace(guest, transport=WsgiTransport(app), prefix="", headers=headers).request(PATH).status == status


def test_an_address_that_two_servers_have_is_nobodys(guest: Guest, place: MetadataCloud) -> None:
    address = guest.server["addresses"]["private"][0]["addr"]
    made = place.demo.ok("POST", "/v2.0/networks", {"network": {"name": "twin"}}, service="/networking")["network"]
    body = {"subnet": {"network_id": made["id"], "ip_version": 4, "cidr": "127.101.0.0/16"}}
    place.demo.ok("POST", "/v2.0/subnets", body, service="/networking")
    other = place.guest(networks=[{"uuid": made["id"], "fixed_ip": address}])
    try:
        assert other.server["status"] == "ACTIVE", other.server.get("fault")
        assert place.straight(guest, address).request(PATH).status == 404
    finally:
        delete(place.demo, other.server["id"])
    assert place.straight(guest, address).request(PATH).status == 200


def test_a_port_that_only_names_another_server_as_its_device_does_not_open_that_servers_data(
    guest: Guest, place: MetadataCloud
) -> None:
    own = boot_bare(place.alt.at("2.42"), networks=[{"uuid": network(place.alt)}])
    address = own["addresses"]["private"][0]["addr"]
    assert place.straight(guest, address).json(PATH)["uuid"] == own["id"]
    try:
        name_device(place.alt, own["id"], guest.server["id"])
        assert place.straight(guest, address).request(PATH).status == 404
        assert place.straight(guest, address).request("/latest/user-data").status == 404
    finally:
        delete(place.alt, own["id"])


def test_a_port_of_ones_own_that_the_server_was_not_given_does_not_count(guest: Guest, place: MetadataCloud) -> None:
    body = {"port": {"network_id": network(place.demo), "device_id": guest.server["id"]}}
    port = place.demo.ok("POST", "/v2.0/ports", body, service="/networking")["port"]
    try:
        assert place.straight(guest, port["fixed_ips"][0]["ip_address"]).request(PATH).status == 404
    finally:
        place.demo.ok("DELETE", f"/v2.0/ports/{port['id']}", service="/networking")


def name_device(client: ComputeClient, server: str, device: str) -> None:
    """Set the `device_id` of a server's port to another server's ID."""
    (port,) = client.get(f"/v2.0/ports?device_id={server}", service="/networking")["ports"]
    client.ok("PUT", f"/v2.0/ports/{port['id']}", {"port": {"device_id": device}}, service="/networking")


def test_metadata_is_cached_for_some_seconds(guest: Guest, place: MetadataCloud) -> None:
    address = guest.server["addresses"]["private"][0]["addr"]
    path = f"/servers/{guest.server['id']}/metadata/role"
    try:
        kept = place.straight(guest, address, cache=15)
        assert kept.json(PATH)["meta"] == {"role": "web"}
        place.demo.ok("PUT", path, {"meta": {"role": "db"}})
        assert kept.json(PATH)["meta"] == {"role": "web"}
        assert place.straight(guest, address, cache=0).json(PATH)["meta"] == {"role": "db"}
        advance(15.1)
        assert kept.json(PATH)["meta"] == {"role": "db"}
    finally:
        place.demo.ok("PUT", path, {"meta": {"role": "web"}})


def test_a_password_is_written_once(place: MetadataCloud) -> None:
    guest = place.guest()
    assert guest.get(PASSWORD) == b""
    assert guest.request(PASSWORD, "POST", b"x" * 1021).status == 400
    assert guest.request(PASSWORD, "POST", b"\xff").status == 400
    long = "pässword" * 100
    assert guest.request(PASSWORD, "POST", long.encode()).status == 200
    assert guest.get(PASSWORD).decode() == long
    assert guest.request(PASSWORD, "POST", b"another").status == 409
    assert guest.get(PASSWORD).decode() == long


def test_a_user_reads_the_password_that_the_guest_has_set_and_clears_it(place: MetadataCloud) -> None:
    guest = place.guest()
    path = f"/servers/{guest.server['id']}/os-server-password"
    assert place.demo.get(path) == {"password": ""}
    for password in ("pässword" * 100, "another"):
        assert guest.request(PASSWORD, "POST", password.encode()).status == 200
        assert place.demo.get(path) == {"password": password}
        for _ in range(2):
            place.demo.ok("DELETE", path, status=204)
            assert place.demo.get(path) == {"password": ""}
    assert place.alt.status("GET", path) == 404
    assert place.demo.at("2.101").status("GET", path + "?colour=red") == 200
    assert "colour" in place.demo.at("2.102").refused(400, "GET", path + "?colour=red")


@pytest.mark.parametrize(
    ("method", "path"),
    [("POST", PATH), ("PUT", PASSWORD), ("DELETE", PASSWORD), ("POST", "/openstack/2012-08-10/password"), ("POST", "")],
)
def test_other_paths_are_read_only(guest: Guest, method: str, path: str) -> None:
    assert guest.request(path, method, b"x").status == 400


def test_an_unreachable_network_service_is_reported(place: MetadataCloud) -> None:
    class Away:
        def list_ports(self, **_: object) -> None:
            raise Unavailable("The network service is away.")

    app = MetadataApp(replace(place.api, network=Away()), MetadataSettings())
    status, _, _ = WsgiTransport(app).send("GET", "http://x/latest/meta-data/", {}, None)
    assert status == 503
