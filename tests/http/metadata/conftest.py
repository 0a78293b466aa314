"""Fixtures for the metadata service: a cloud with a proxy secret, vendor data and a fully configured server."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import pytest

from kilonova.compute.api_context import ApiContext
from kilonova.core import json
from kilonova.http.transport import WsgiTransport
from kilonova.metadata.app import MetadataApp
from kilonova.metadata.lookup import sign
from kilonova.metadata.settings import MetadataSettings
from tests.support.api_client import Response
from tests.support.cloud import start_cloud
from tests.support.compute_client import BASE, ComputeClient, login
from tests.support.resources import boot_bare, network

SECRET = "between the proxy and us"
USER_DATA = b"#!/bin/sh\necho \xff\n"
VENDOR = {"motd": "welcome"}


@dataclass(frozen=True)
class Guest:
    """A server and its connection to the metadata service: through the proxy, or directly from its IP address."""

    transport: WsgiTransport
    server: dict[str, Any]
    project: str
    prefix: str = "/metadata"
    headers: dict[str, str] = field(default_factory=dict)

    def request(self, path: str, method: str = "GET", body: bytes | None = None, **other: str) -> Response:
        """Send a request. `X_Name=…` overrides a proxy header; an empty value omits the header."""
        server = self.server["id"]
        sent = {"X-Instance-ID": server, "X-Tenant-ID": self.project, "X-Instance-ID-Signature": sign(SECRET, server)}
        sent = (self.headers or sent) | {name.replace("_", "-"): value for name, value in other.items()}
        sent = {name: value for name, value in sent.items() if value}
        status, headers, text = self.transport.send(method, BASE + self.prefix + path, sent, body)
        return Response(status, headers, text)

    def get(self, path: str) -> bytes:
        """Return the body of a successful GET."""
        answer = self.request(path)
        assert answer.status == 200, (path, answer.status, answer.body)
        return answer.data

    def lines(self, path: str) -> list[str]:
        """The names in a directory."""
        return self.get(path).decode().split("\n")

    def json(self, path: str) -> Any:
        """Return the parsed JSON body of a successful GET."""
        return json.loads(self.get(path))


@dataclass(frozen=True)
class MetadataCloud:
    """A test cloud: its transport, clients for three accounts and its API context."""

    transport: WsgiTransport
    demo: ComputeClient
    admin: ComputeClient
    alt: ComputeClient
    api: ApiContext

    def guest(self, **values: Any) -> Guest:
        """A new server's guest."""
        return Guest(self.transport, boot_bare(self.demo.at("2.42"), **values), self.demo.project)

    def straight(self, guest: Guest, address: str, cache: float = 0) -> Guest:
        """Return the guest connected to a metadata service without a proxy, from the given IP address."""
        app = MetadataApp(self.api, MetadataSettings(cache=cache))

        def come(environ: dict[str, Any], start_response: Any) -> Any:
            return app(environ | {"REMOTE_ADDR": address}, start_response)

        return Guest(WsgiTransport(come), guest.server, guest.project, prefix="", headers={"X-Who": "nobody"})


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Iterator[MetadataCloud]:
    directory = tmp_path_factory.mktemp("metadata")
    vendor, config = directory / "vendor.json", directory / "kilonova.conf"
    vendor.write_bytes(json.dumps(VENDOR))
    config.write_text(
        f"[neutron]\nmetadata_proxy_shared_secret = {SECRET}\n[api]\nvendordata_jsonfile_path = {vendor}\n"
    )
    worlds: list[ApiContext] = []

    def kept(api: ApiContext, settings: MetadataSettings) -> MetadataApp:
        worlds.append(api)
        return MetadataApp(api, settings)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("kilonova.all_in_one.assembly.MetadataApp", kept)
        with start_cloud(directory, hosts=1, private_cidr="127.101.0.0/16", config_files=(config,)) as cloud:
            alt = login(cloud.transport, "alt_demo", "alt_demo")
            yield MetadataCloud(cloud.transport, cloud.demo, cloud.admin, alt, worlds[0])


@pytest.fixture(scope="module")
def guest(place: MetadataCloud) -> Guest:
    """A server with a key, user data, a file, metadata and an address."""
    place.demo.ok("POST", "/os-keypairs", {"keypair": {"name": "mine", "public_key": KEY}})
    found = place.guest(
        name="Web Server",
        key_name="mine",
        user_data=base64.b64encode(USER_DATA).decode(),
        metadata={"role": "web"},
        personality=[{"path": "/etc/motd", "contents": base64.b64encode(b"hello").decode()}],
        networks=[{"uuid": network(place.demo), "tag": "front"}],
    )
    assert found.server["status"] == "ACTIVE", found.server.get("fault")
    return found


KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIKl2Hrj2ZbqJuUTf+w6bJbWC6KrOxk0HHsFPV2sPOtFq somebody@somewhere"
