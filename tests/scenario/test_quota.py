"""Quota errors name the quota and how to raise it, and limits hold under concurrent requests."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.cloud import RunningCloud, cloud_fixture
from tests.support.resources import IDENTITY, VOLUME, boot, create, delete, flavor, image, volume

pytestmark = pytest.mark.locking

VERSION = "2.96"
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIIyn7mIiAi91woU2cHSUtBxy4rLmPST7Nod1p51X0tMQ someone"


here = cloud_fixture(each_database=True, config="[application_credential]\nuser_limit = 3\n")


@pytest.mark.parametrize(
    ("resource", "limit", "flavor_name"),
    [("instances", 1, "m1.nano"), ("cores", 2, "m1.medium"), ("ram", 512, "m1.tiny")],
)
def test_a_quota_names_itself_and_what_raises_it(
    here: RunningCloud, resource: str, limit: int, flavor_name: str
) -> None:
    demo = here.demo.at(VERSION)
    quota = f"/os-quota-sets/{demo.project}"
    here.admin.ok("PUT", quota, {"quota_set": {resource: limit}})
    wanted = {"flavorRef": flavor(demo, flavor_name), "networks": "none"}
    boot(demo, **wanted)
    body = {"server": {"name": "over", "imageRef": image(demo)} | wanted}
    said = demo.refused(403, "POST", "/servers", body)
    assert f"Quota exceeded for {resource}" in said
    assert f"but already used {limit} of {limit} {resource}" in said
    (command,) = re.findall(r"openstack quota set --(\w+) <number> (\w+)", said)
    assert command == (resource, demo.project)
    assert len(demo.get("/servers")["servers"]) == 1
    here.admin.ok("PUT", quota, {"quota_set": {resource: 2 * limit}})
    create(demo, **wanted)
    delete(demo, *(row["id"] for row in demo.get("/servers")["servers"]))
    here.admin.ok("DELETE", quota)


def send_concurrently(ask: Callable[[int], int]) -> dict[int, int]:
    """Send eight concurrent requests and count the responses by status code."""
    with ThreadPoolExecutor(8) as pool:
        return dict(Counter(pool.map(ask, range(8))))


@pytest.mark.integration
def test_requests_at_once_make_no_more_key_pairs_than_the_quota_allows(here: RunningCloud) -> None:
    demo, quota = here.demo.at(VERSION), f"/os-quota-sets/{here.demo.project}"
    here.admin.ok("PUT", quota, {"quota_set": {"key_pairs": 3}})
    found = send_concurrently(
        lambda n: demo.status("POST", "/os-keypairs", {"keypair": {"name": f"k{n}", "public_key": KEY}})
    )
    assert found == {201: 3, 403: 5}
    here.admin.ok("DELETE", quota)


@pytest.mark.integration
def test_requests_at_once_make_no_more_application_credentials_than_a_user_may_have(here: RunningCloud) -> None:
    path = f"/users/{here.demo.user}/application_credentials"
    assert send_concurrently(
        lambda n: here.demo.status("POST", path, {"application_credential": {"name": f"c{n}"}}, service=IDENTITY)
    ) == {201: 3, 403: 5}


@pytest.mark.integration
def test_tags_that_are_added_at_once_are_all_kept_and_no_more_than_fifty(here: RunningCloud) -> None:
    demo = here.demo.at(VERSION)
    server = boot(demo, networks="none", tags=[f"t{n}" for n in range(45)])["id"]
    assert send_concurrently(lambda n: demo.status("PUT", f"/servers/{server}/tags/more{n}")) == {201: 5, 400: 3}
    assert len(demo.get(f"/servers/{server}/tags")["tags"]) == 50
    delete(demo, server)


@pytest.mark.integration
def test_metadata_that_is_added_to_a_volume_at_once_is_all_kept(here: RunningCloud) -> None:
    path = f"/volumes/{volume(here.demo)}/metadata"
    assert send_concurrently(
        lambda n: here.demo.status("POST", path, {"metadata": {f"k{n}": "v"}}, service=VOLUME)
    ) == {200: 8}
    assert len(here.demo.get(path, service=VOLUME)["metadata"]) == 8


def test_the_projects_own_quota_holds_for_what_comes_with_a_new_server(here: RunningCloud) -> None:
    quota = f"/os-quota-sets/{here.demo.project}"
    here.admin.ok("PUT", quota, {"quota_set": {"metadata_items": 1}})
    body = {"server": {"name": "s", "flavorRef": "42", "imageRef": image(here.demo), "metadata": {"a": "1", "b": "2"}}}
    here.demo.refused(403, "POST", "/servers", body)
    here.admin.ok("DELETE", quota)
