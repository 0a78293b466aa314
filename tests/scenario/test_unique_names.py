"""`osapi_compute_unique_server_name_scope`: no two servers of a project, or of the cloud, have the same name."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.databases import CloudDatabases
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import boot, create, delete, image

VERSION = "2.96"


@pytest.fixture(scope="module", params=["project", "global"])
def scope(request: pytest.FixtureRequest) -> str:
    """The value of the option."""
    return str(request.param)


@pytest.fixture(scope="module")
def here(
    scope: str, tmp_path_factory: pytest.TempPathFactory, cloud_databases: CloudDatabases
) -> Iterator[RunningCloud]:
    config = f"[DEFAULT]\nosapi_compute_unique_server_name_scope = {scope}\n"
    with start_cloud(tmp_path_factory.mktemp("names") / "state", cloud_databases, config=config) as made:
        yield made


@pytest.fixture
def demo(here: RunningCloud) -> Iterator[ComputeClient]:
    """A member whose servers are gone afterwards."""
    client = here.demo.at(VERSION)
    yield client
    delete(client, *(row["id"] for row in client.get("/servers")["servers"]))


def build_server_body(client: ComputeClient, name: str, **more: object) -> dict[str, object]:
    """The body of a request for a server with this name."""
    return {"server": {"name": name, "flavorRef": "42", "imageRef": image(client), "networks": "none"} | more}


@pytest.mark.slow
def test_a_name_that_a_server_has_is_refused(demo: ComputeClient) -> None:
    web = boot(demo, name="web", networks="none")["id"]
    said = demo.refused(409, "POST", "/servers", build_server_body(demo, "WEB"))
    assert said.startswith("A server named web exists already in this ")
    create(demo, name="node", networks="none", min_count=2)
    demo.refused(409, "POST", "/servers", build_server_body(demo, "node-2"))
    demo.refused(409, "POST", "/servers", build_server_body(demo, "node", min_count=3))

    db = boot(demo, name="db", networks="none")["id"]
    demo.refused(409, "PUT", f"/servers/{db}", {"server": {"name": "Web"}})
    demo.refused(409, "POST", f"/servers/{db}/action", {"rebuild": {"imageRef": image(demo), "name": "Web"}})
    assert demo.get(f"/servers/{db}")["server"]["name"] == "db"
    demo.ok("PUT", f"/servers/{web}", {"server": {"name": "Web", "description": "its own name in other letters"}})
    demo.ok("PUT", f"/servers/{web}", {"server": {"name": "old"}})
    demo.ok("PUT", f"/servers/{db}", {"server": {"name": "web"}})
    delete(demo, web)
    create(demo, name="old", networks="none")


def test_other_projects_may_use_the_name_unless_the_scope_is_global(
    here: RunningCloud, scope: str, demo: ComputeClient
) -> None:
    other = login(here.transport, "alt_demo", "alt_demo").at(VERSION)
    create(demo, name="web", networks="none")
    status = other.status("POST", "/servers", build_server_body(other, "web"))
    assert status == (409 if scope == "global" else 202)
    delete(other, *(row["id"] for row in other.get("/servers")["servers"]))


@pytest.mark.integration
@pytest.mark.locking
def test_of_requests_at_once_for_one_name_one_succeeds(demo: ComputeClient) -> None:
    servers = [boot(demo, name=f"s{n}", networks="none")["id"] for n in range(4)]
    body = build_server_body(demo, "web")

    def ask(number: int) -> int:
        if number < len(servers):
            return demo.status("PUT", f"/servers/{servers[number]}", {"server": {"name": "web"}})
        return demo.status("POST", "/servers", body)

    with ThreadPoolExecutor(8) as pool:
        found = Counter(pool.map(ask, range(8)))
    assert found[409] == 7
    assert found[200] + found[202] == 1
    assert [row["name"].lower() for row in demo.get("/servers")["servers"]].count("web") == 1
