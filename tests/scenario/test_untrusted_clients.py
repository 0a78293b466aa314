"""A `kilonova up` cloud resists password guessing and forged Host headers."""

from __future__ import annotations

from dataclasses import replace

import pytest

from kilonova.api.compute import operations
from kilonova.api.scheduler import app as scheduler
from kilonova.embedded.identity import app as identity
from kilonova.embedded.images import app as images
from kilonova.embedded.network import app as network
from kilonova.embedded.volumes import app as volumes
from kilonova.http.operation import AnyOp
from kilonova.http.transport import WsgiTransport
from kilonova.placement import app as placement
from tests.support.cloud import RunningCloud, cloud_fixture, create_remote_transport
from tests.support.compute_client import PASSWORD, ComputeClient
from tests.support.resources import boot_bare

cloud = cloud_fixture(config="[oslo_middleware]\nenable_proxy_headers_parsing = true\n")


@pytest.fixture(scope="module")
def server(cloud: RunningCloud) -> str:
    return str(boot_bare(cloud.admin)["id"])


def try_login(transport: WsgiTransport, password: str, **headers: str) -> int:
    user = {"name": "admin", "domain": {"name": "Default"}, "password": password}
    body = {"auth": {"identity": {"methods": ["password"], "password": {"user": user}}}}
    nobody = ComputeClient(transport, "", "", "")
    return nobody.request("POST", "/v3/auth/tokens", body, service="/identity", **headers).status


def test_guessing_the_administrators_password_ends_and_the_administrator_goes_on(cloud: RunningCloud) -> None:
    stranger = create_remote_transport(cloud.cloud)
    assert [try_login(stranger, "wrong") for _ in range(10)] == [401] * 10
    assert try_login(stranger, PASSWORD) == 429
    assert try_login(create_remote_transport(cloud.cloud, "192.0.2.2"), PASSWORD) == 201
    assert cloud.admin.status("GET", "/servers") == 200


def test_behind_a_proxy_each_client_has_its_own_attempts(cloud: RunningCloud) -> None:
    proxy = create_remote_transport(cloud.cloud, "192.0.2.3")
    invented = [f"203.0.113.{number}, 198.51.100.1" for number in range(10)]
    assert [try_login(proxy, "wrong", X_Forwarded_For=chain) for chain in invented] == [401] * 10
    assert try_login(proxy, PASSWORD, X_Forwarded_For="198.51.100.1") == 429
    assert try_login(proxy, PASSWORD, X_Forwarded_For="198.51.100.2") == 201


SERVICES: dict[str, tuple[AnyOp, ...]] = {
    "/compute/v2.1": operations.OPS, "/identity": identity.OPS, "/image": images.OPS, "/networking": network.OPS,
    "/volume": volumes.OPS, "/placement": placement.OPS, "/scheduler": scheduler.OPS,
}  # fmt: skip


@pytest.mark.slow
@pytest.mark.usefixtures("server")
@pytest.mark.parametrize("host", ["evil.test", "evil.test:80/x"])
def test_no_answer_repeats_the_host_that_a_client_invents(cloud: RunningCloud, host: str) -> None:
    """Checks every list and document, with a server, an image and other resources present, and the 401 response."""
    asked = [
        (service, op.path)
        for service, ops in SERVICES.items()
        for op in ops
        if op.method == "GET" and "{" not in op.path
    ]
    asked += [("", ""), ("", "/"), ("", "/nothing"), ("/compute", "/"), ("/compute", "/v2"), ("/compute", "/v3/x")]
    nobody = replace(cloud.admin, token="")
    for service, path in asked:
        for client in (cloud.admin, nobody):
            answer = client.request("GET", path, service=service, Host=host)
            assert answer.status != 500
            assert "evil" not in f"{answer.body} {answer.headers}", (service, path)


def test_links_begin_with_the_address_of_the_cloud(cloud: RunningCloud, server: str) -> None:
    shown = cloud.admin.get(f"/servers/{server}", Host="evil.test")["server"]
    assert shown["links"][0]["href"].startswith("http://127.0.0.1:8774/compute/v2.1/servers/")
    assert cloud.admin.get("", service="", Host="evil.test")["services"]["image"] == "http://127.0.0.1:8774/image"
