"""A cloud in this process for each module of tests of the Compute API. A test removes what it creates.

Accounts: `admin` and `demo` of a new deployment, `alt` (another project's member) and `reader` (of demo's project).
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from kilonova.http.transport import WsgiTransport
from kilonova.sql.engine import Database
from kilonova.wiring.process_components import Cloud
from tests.support import resources
from tests.support.cloud import start_cloud
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import VOLUME, boot_bare, create_user, delete
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def state_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The state directory of the cloud."""
    return tmp_path_factory.mktemp("cloud")


@pytest.fixture(scope="module")
def cloud(state_dir: Path) -> Iterator[Cloud]:
    """An all-in-one cloud with five simulated hosts (sim-0001 …), no socket and networks in 127.0.0.0/8.

    One test deletes the fifth host.
    """
    with start_cloud(state_dir, hosts=5) as running:
        yield running.cloud


@pytest.fixture(scope="module")
def cell(cloud: Cloud, state_dir: Path) -> Iterator[Database]:
    """The database of the cloud's cell, for records that no request can make."""
    database = Database(f"sqlite:///{state_dir}/databases/cell1.db")
    yield database
    database.dispose()


@pytest.fixture(scope="module")
def transport(cloud: Cloud) -> WsgiTransport:
    return WsgiTransport(cloud.app)


@pytest.fixture(scope="module")
def admin(transport: WsgiTransport) -> ComputeClient:
    """An administrator, in the project admin."""
    return login(transport, "admin", "admin")


@pytest.fixture(scope="module")
def demo(transport: WsgiTransport) -> ComputeClient:
    """A member of the project demo."""
    return login(transport, "demo", "demo")


@pytest.fixture(scope="module")
def alt(transport: WsgiTransport) -> ComputeClient:
    """A member of another project."""
    return login(transport, "alt_demo", "alt_demo")


@pytest.fixture(scope="module")
def reader(transport: WsgiTransport, admin: ComputeClient, demo: ComputeClient) -> ComputeClient:
    """A user with the reader role in the project demo."""
    create_user(admin, "reader", "reader", demo.project)
    return login(transport, "reader", "demo")


@pytest.fixture
def server(demo: ComputeClient) -> Iterator[dict[str, object]]:
    """A server of demo's that is ACTIVE, as `GET /servers/{id}` shows it at 2.37; deleted at the end."""
    made = boot_bare(demo)
    assert made["status"] == "ACTIVE", made.get("fault")
    yield made
    if demo.status("GET", f"/servers/{made['id']}") != 404:
        delete(demo, made["id"])


@pytest.fixture
def volume(demo, server):
    """A volume of demo's that is attached to `server`; deleted at the end."""
    made = resources.volume(demo)
    resources.attach_volume(demo, server, made)
    yield made
    demo.ok("DELETE", f"/servers/{server['id']}/os-volume_attachments/{made}", status=202)
    wait_until(lambda: demo.get(f"/volumes/{made}", service=VOLUME)["volume"]["status"] == "available")
    demo.ok("DELETE", f"/volumes/{made}?cascade=true", service=VOLUME)
