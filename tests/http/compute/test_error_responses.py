"""Status codes and messages of requests on existing resources that the Compute API rejects."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.core.server import ServerExtra
from kilonova.db.queries import build_requests, servers
from kilonova.sql.engine import Database
from tests.support.compute_client import ComputeClient
from tests.support.resources import (
    VOLUME,
    boot_bare,
    delete,
    image,
    network,
    volume,
    volume_gone,
    wait_for_volume_status,
)
from tests.unit.db.sample_rows import server as stored_server

pytestmark = pytest.mark.slow(sample=2)
Row = dict[str, Any]

UNKNOWN = "0e4f9a52-7b3c-4f0e-8a11-5d2f9c7b6a10"

REFUSED: tuple[tuple[str, str, int, str, Any, str], ...] = (
    # servers
    ("demo", "2.1", 403, "GET /servers?sort_key=host", None, "Only an administrator may sort by host"),
    ("demo", "2.1", 403, "GET /servers?status=deleted", None, "Only an administrator may list deleted servers"),
    ("admin", "2.1", 400, "GET /servers?all_tenants=1&metadata=x&_y=1", None, "Invalid filters metadata, _y"),
    ("demo", "2.21", 404, "GET /servers/{server}/os-instance-actions/req-1", None, "Action req-1 on instance"),
    ("demo", "2.1", 404, "GET /servers/{server}/ips/elsewhere", None, "not a member of specified network"),
    ("demo", "2.26", 400, "PUT /servers/{server}/tags/a,b", None, "Tag 'a,b' is invalid"),
    ("demo", "2.26", 404, "DELETE /servers/{server}/tags/none", None, "has no tag 'none'"),
    ("demo", "2.1", 404, "GET /servers/{server}/os-volume_attachments/{other}", None, "volume_id not found: "),
    (
        "demo", "2.85", 400, "PUT /servers/{server}/os-volume_attachments/{volume}",
        {"volumeAttachment": {"volumeId": "{volume}", "device": "/dev/other"}}, "The attribute device of volume",
    ),
    (
        "demo", "2.1", 409, "POST /servers/{server}/os-volume_attachments",
        {"volumeAttachment": {"volumeId": "{other}", "device": "/dev/vda"}}, "The supplied device path (/dev/vda)",
    ),
    # flavors
    (
        "admin", "2.1", 400, "POST /flavors/{private}/action", {"addTenantAccess": {"tenant": UNKNOWN}},
        f"Project ID {UNKNOWN} is not a valid project",
    ),
    (
        "admin", "2.1", 409, "POST /flavors/{private}/action", {"addTenantAccess": {"tenant": "{project}"}},
        "Flavor access already exists for flavor refusing and project ",
    ),
    (
        "admin", "2.1", 404, "POST /flavors/{private}/action", {"removeTenantAccess": {"tenant": UNKNOWN}},
        "Flavor access not found for refusing / ",
    ),
    ("admin", "2.1", 404, "GET /flavors/42/os-flavor-access", None, "not available for public flavors"),
    ("admin", "2.1", 404, "DELETE /flavors/{private}/os-extra_specs/none", None, "no extra specs with key none"),
    ("admin", "2.1", 400, "PUT /flavors/{private}/os-extra_specs/a", {"b": "1"}, "Request body and URI mismatch"),
)  # fmt: skip
"""Account, microversion, expected status, request line, body, and part of the expected message."""


@pytest.fixture(scope="module")
def ids(demo: ComputeClient, admin: ComputeClient) -> Iterator[dict[str, str]]:
    """A server with a volume, another volume, and a private flavor."""
    attached, other = volume(demo), volume(demo)
    server = boot_bare(demo)["id"]
    body = {"volumeAttachment": {"volumeId": attached}}
    demo.ok("POST", f"/servers/{server}/os-volume_attachments", body)
    wait_for_volume_status(demo, attached, "in-use")
    flavor = {"name": "refusing", "id": "refusing", "ram": 64, "vcpus": 1, "disk": 1}
    admin.ok("POST", "/flavors", {"flavor": flavor | {"os-flavor-access:is_public": False}})
    admin.ok("POST", "/flavors/refusing/action", {"addTenantAccess": {"tenant": demo.project}})
    yield {"server": server, "volume": attached, "other": other, "private": "refusing", "project": demo.project}
    admin.ok("DELETE", "/flavors/refusing")
    delete(demo, server)
    for one in attached, other:
        wait_for_volume_status(demo, one, "available")
        demo.ok("DELETE", f"/volumes/{one}", service=VOLUME)
        volume_gone(demo, one)


def substitute_ids(value: Any, ids: dict[str, str]) -> Any:
    """Return the value with each `{name}` placeholder replaced by its ID."""
    if isinstance(value, dict):
        return {key: substitute_ids(inner, ids) for key, inner in value.items()}
    return value.format_map(ids) if isinstance(value, str) else value


@pytest.mark.parametrize(
    ("who", "version", "status", "asked", "body", "part"), REFUSED, ids=[asked for _, _, _, asked, _, _ in REFUSED]
)
def test_a_request_is_refused(
    request: pytest.FixtureRequest,
    ids: dict[str, str],
    who: str,
    version: str,
    status: int,
    asked: str,
    body: Any,
    part: str,
) -> None:
    client: ComputeClient = request.getfixturevalue(who).at(version)
    method, path = substitute_ids(asked, ids).split()
    assert part in client.refused(status, method, path, substitute_ids(body, ids))


# -- a new server ----------------------------------------------------------------------------------------------------


def build_server_body(client: ComputeClient, **values: Any) -> dict[str, Any]:
    """The body of a request for a server."""
    return {"server": {"name": "s", "flavorRef": "42", "imageRef": image(client), "networks": "none"} | values}


@pytest.fixture
def flavor(admin: ComputeClient, request: pytest.FixtureRequest) -> Iterator[str]:
    """A flavor with the extra specs of the test's parameter."""
    admin.ok("POST", "/flavors", {"flavor": {"name": "special", "id": "special", "ram": 64, "vcpus": 1, "disk": 1}})
    admin.ok("POST", "/flavors/special/os-extra_specs", {"extra_specs": request.param})
    yield "special"
    admin.ok("DELETE", "/flavors/special")


@pytest.mark.parametrize(
    ("flavor", "part"),
    [
        ({"accel:device_profile": "gpu"}, "Device profile gpu of the flavor cannot be used: this cloud has no"),
        ({"hw:tpm_model": "tpm-crb", "hw:tpm_version": "1.2"}, "The TPM model tpm-crb needs hw:tpm_version 2.0."),
    ],
    indirect=["flavor"],
    ids=str,
)
def test_a_flavor_can_ask_for_what_is_impossible(demo: ComputeClient, flavor: str, part: str) -> None:
    assert part in demo.at("2.37").refused(400, "POST", "/servers", build_server_body(demo, flavorRef=flavor))


def test_one_request_creates_a_thousand_servers_at_most(demo: ComputeClient, admin: ComputeClient) -> None:
    quota = f"/os-quota-sets/{demo.project}"
    admin.ok("PUT", quota, {"quota_set": {"instances": -1, "cores": -1, "ram": -1}})
    said = demo.at("2.37").refused(400, "POST", "/servers", build_server_body(demo, min_count=1001))
    assert said.startswith("A request can create 1000 servers at most, and this one would create 1001.")
    admin.ok("DELETE", quota)


# -- the state of a server -------------------------------------------------------------------------------------------


def test_a_user_does_not_unlock_what_an_administrator_has_locked(
    demo: ComputeClient, admin: ComputeClient, server: Row
) -> None:
    path = f"/servers/{server['id']}/action"
    admin.ok("POST", path, {"lock": None})
    assert "os-lock-server:unlock:unlock_override" in demo.refused(403, "POST", path, {"unlock": None})
    admin.ok("POST", path, {"unlock": None})


def test_a_server_without_a_host_rejects_actions_that_need_one(demo: ComputeClient, admin: ComputeClient) -> None:
    huge = {"name": "huge", "id": "huge", "ram": 40_000, "vcpus": 1, "disk": 900_000}
    admin.ok("POST", "/flavors", {"flavor": huge})
    server = boot_bare(demo, flavorRef="huge")
    assert server["status"] == "ERROR"
    path = f"/servers/{server['id']}/action"
    assert demo.refused(409, "POST", path, {"os-getConsoleOutput": {}}) == (
        f"Instance {server['id']} is not ready: it is not on a host while it is in vm_state error"
    )
    assert demo.refused(409, "POST", path, {"reboot": {"type": "HARD"}}).endswith("it has never been active")
    delete(demo, server["id"])
    admin.ok("DELETE", "/flavors/huge")


@pytest.mark.parametrize("state", ["shelved", "shelved_offloaded"])
def test_volumes_of_shelved_servers_change_from_2_20_on(
    demo: ComputeClient, ids: dict[str, str], cell: Database, state: str
) -> None:
    """The state is written to the database, because servers cannot be shelved yet."""
    path = f"/servers/{ids['server']}/os-volume_attachments"
    with cell.write() as connection:
        servers.update(connection, ids["server"], {"vm_state": state})
    try:
        said = demo.refused(409, "POST", path, {"volumeAttachment": {"volumeId": ids["other"]}})
        assert said.endswith(f"while it is in vm_state {state}")
        assert demo.refused(409, "DELETE", f"{path}/{ids['volume']}").endswith(f"while it is in vm_state {state}")
    finally:
        with cell.write() as connection:
            servers.update(connection, ids["server"], {"vm_state": "active"})


def test_a_server_is_not_rescued_while_one_of_its_volumes_is_changed(
    demo: ComputeClient, admin: ComputeClient, ids: dict[str, str]
) -> None:
    path = f"/volumes/{ids['volume']}/action"
    admin.ok("POST", path, {"os-begin_detaching": None}, service=VOLUME)
    said = demo.refused(409, "POST", f"/servers/{ids['server']}/action", {"rescue": None})
    assert said.endswith(f"volume {ids['volume']} is detaching, not in-use")
    admin.ok("POST", path, {"os-roll_detaching": None}, service=VOLUME)


def test_an_interface_is_detached_once(demo: ComputeClient, cell: Database) -> None:
    """The first request is written to the database, because a simulated guest lets go at once."""
    server = boot_bare(demo, networks=[{"uuid": network(demo)}])["id"]
    with cell.read() as connection:
        found = servers.read(connection, server)
    assert found is not None
    (vif,) = found.network_info
    with cell.write() as connection:
        servers.update(connection, server, {"network_info": [vif | {"detaching": True}]})
    said = demo.refused(409, "DELETE", f"/servers/{server}/os-interface/{vif['id']}")
    assert said == f"Port {vif['id']} is already being detached from instance {server}."
    delete(demo, server)


def test_a_snapshot_is_not_taken_by_several_servers(demo: ComputeClient, admin: ComputeClient) -> None:
    shared = volume(demo, volume_type="multiattach")
    newer = demo.at("2.60")
    both = [boot_bare(demo)["id"] for _ in range(2)]
    for server in both:
        request = "POST", f"/servers/{server}/os-volume_attachments", {"volumeAttachment": {"volumeId": shared}}
        newer.ok(*request)
        wait_for_volume_status(demo, shared, "in-use")
        assert "attached to the server already" in newer.refused(400, *request)
    info = {"snapshot_id": UNKNOWN, "type": "qcow2", "new_file": "f"}
    body = {"snapshot": {"volume_id": shared, "create_info": info}}
    said = admin.refused(400, "POST", "/os-assisted-volume-snapshots", body)
    assert said.startswith(f"Volume {shared} is attached to several instances")
    for server in both:
        delete(demo, server)
    wait_for_volume_status(demo, shared, "available")
    demo.ok("DELETE", f"/volumes/{shared}", service=VOLUME)


def test_a_server_that_is_being_scheduled_is_not_changed(demo: ComputeClient, state_dir: Path) -> None:
    """Its request is written to the database, because a server is scheduled within milliseconds."""
    flavor = FlavorSpec(id=1, flavorid="42", name="f", memory_mb=64, vcpus=1, root_gb=1)
    waiting = stored_server("waiting", project_id=demo.project, user_id=demo.user, flavor=msgspec.to_builtins(flavor))
    spec = RequestSpec(demo.project, demo.user, flavor)
    database = Database(f"sqlite:///{state_dir}/databases/api.db")
    with database.write() as connection:
        build_requests.insert(connection, [build_requests.BuildRequest(waiting, ServerExtra(), [], [])], spec)
    database.dispose()
    said = demo.at("2.26").refused(409, "PUT", f"/servers/{waiting.uuid}/tags", {"tags": []})
    assert said == f"Instance {waiting.uuid} is not ready: it is still being scheduled."
    delete(demo, waiting.uuid)
