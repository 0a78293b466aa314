"""A driver gets a guest's config drive and images through its agent, over the bus and the image service's API."""

from __future__ import annotations

import hashlib

import pytest

from kilonova.agent.image_sources import AgentSources
from kilonova.bus.guest import GuestSpec
from kilonova.clients.images import ImageNotFound
from kilonova.core import ids, json
from tests.http.metadata.conftest import USER_DATA, Guest, MetadataCloud


@pytest.fixture
def sources(place: MetadataCloud) -> AgentSources:
    return AgentSources(place.api.bus, place.api.images)


def spec_of(guest: Guest, password: str | None = None) -> GuestSpec:
    server = guest.server
    return GuestSpec(server["id"], server["name"], "web", "p", "u", 1, 64, 1, admin_password=password)


def test_the_config_drive_matches_the_metadata_service(sources: AgentSources, guest: Guest) -> None:
    files = sources.config_drive(spec_of(guest))
    for version in guest.lines("/openstack"):
        there = {path.rpartition("/")[2] for path in files if path.startswith(f"openstack/{version}/")}
        assert there == set(guest.lines(f"/openstack/{version}")) - {"password"}
    for name in ("network_data.json", "vendor_data.json", "vendor_data2.json"):
        assert json.loads(files[f"openstack/latest/{name}"]) == guest.json(f"/openstack/latest/{name}")
    told = json.loads(files["openstack/latest/meta_data.json"])
    assert told | {"random_seed": 0} == guest.json("/openstack/latest/meta_data.json") | {"random_seed": 0}
    assert files["openstack/latest/user_data"] == files["ec2/latest/user-data"] == USER_DATA
    assert files[f"openstack{told['files'][0]['content_path']}"] == b"hello"
    ec2 = json.loads(files["ec2/latest/meta-data.json"])
    assert ec2["instance-id"].encode() == guest.get("/latest/meta-data/instance-id")
    assert ec2["public-keys"]["0"]["_name"] == "0=mine"


def test_only_the_config_drive_has_the_administrators_password(sources: AgentSources, guest: Guest) -> None:
    files = sources.config_drive(spec_of(guest, "told-once"))
    assert json.loads(files["openstack/latest/meta_data.json"])["admin_pass"] == "told-once"
    assert "admin_pass" not in guest.json("/openstack/latest/meta_data.json")


def test_an_image_comes_with_its_format_size_and_checksum(sources: AgentSources, place: MetadataCloud) -> None:
    image = place.demo.get("/v2/images", service="/image")["images"][0]
    found = sources.image(image["id"])
    data = b"".join(found.pieces)
    assert (found.disk_format, found.size) == (image["disk_format"], len(data))
    assert found.checksum is not None
    algorithm, digest = found.checksum
    assert hashlib.new(algorithm, data).hexdigest() == digest
    with pytest.raises(ImageNotFound):
        sources.image(ids.new_uuid())
