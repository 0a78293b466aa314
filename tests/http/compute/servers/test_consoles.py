"""Operations that open remote consoles, and those that give console proxies the connection details."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa

from kilonova.bus.consoles import ConsoleAddress
from kilonova.db.cell_schema import console_auth_tokens, instances
from kilonova.sql.engine import Database
from kilonova.virt.simulated.driver import SimulatedDriver
from tests.support.cloud import start_cloud
from tests.support.compute_client import BASE, ComputeClient
from tests.support.resources import boot_bare, delete, open_console, token_of
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=2)


@pytest.mark.parametrize(
    ("protocol", "console_type", "begin"),
    [
        ("vnc", "novnc", f"{BASE}/console/vnc_auto.html?path=console%2F%3Ftoken%3D"),
        ("serial", "serial", f"{BASE}/console/serial.html?token="),
    ],
)
def test_a_console_has_an_address_with_a_token_that_is_stored_as_a_hash(
    demo: ComputeClient,
    admin: ComputeClient,
    cell: Database,
    server: dict[str, Any],
    protocol: str,
    console_type: str,
    begin: str,
) -> None:
    url = open_console(demo, server, protocol, console_type)
    assert url.startswith(begin)
    shown = admin.at("latest").get(f"/os-console-auth-tokens/{token_of(url)}")["console"]
    assert shown["instance_uuid"] == server["id"]
    assert shown["port"] > 0
    assert "tls_port" not in shown
    with cell.read() as connection:
        rows = connection.execute(sa.select(console_auth_tokens)).mappings()
    assert token_of(url) not in str(rows)


@pytest.mark.parametrize(
    ("protocol", "console_type", "message"),
    [
        ("spice", "spice-html5", "Unavailable console type spice-html5."),
        ("mks", "webmks", "Unavailable console type webmks."),
        ("vnc", "serial", "Invalid console type serial"),
        ("vnc", "xvpvnc", "Invalid console type xvpvnc"),
        ("rdp", "rdp-html5", "Invalid console type rdp-html5"),
    ],
)
def test_a_type_that_is_switched_off_or_of_another_protocol_is_refused(
    demo: ComputeClient, server: dict[str, Any], protocol: str, console_type: str, message: str
) -> None:
    body = {"remote_console": {"protocol": protocol, "type": console_type}}
    path = f"/servers/{server['id']}/remote-consoles"
    assert demo.at("latest").refused(400, "POST", path, body) == message


def test_until_2_5_consoles_are_opened_by_actions(demo: ComputeClient, server: dict[str, Any]) -> None:
    path = f"/servers/{server['id']}/action"
    for action, console_type in (("os-getVNCConsole", "novnc"), ("os-getSerialConsole", "serial")):
        found = demo.at("2.5").ok("POST", path, {action: {"type": console_type}}, status=200)["console"]
        assert found["type"] == console_type
        assert token_of(found["url"])
        assert demo.at("2.6").status("POST", path, {action: {"type": console_type}}) == 404
    assert "spice-html5" in demo.refused(400, "POST", path, {"os-getSPICEConsole": {"type": "spice-html5"}})


def test_spice_consoles_open_where_the_driver_has_them(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    address = ConsoleAddress("127.0.0.1", 5900, tls_port=5901)
    monkeypatch.setattr(SimulatedDriver, "console_address", lambda *_: address)
    with start_cloud(tmp_path / "state", hosts=1, config="[spice]\nenabled = true\n") as here:
        server = boot_bare(here.demo)
        path = f"/servers/{server['id']}"
        old = here.demo.ok("POST", f"{path}/action", {"os-getSPICEConsole": {"type": "spice-html5"}})["console"]
        assert here.admin.at("2.31").get(f"/os-console-auth-tokens/{token_of(old['url'])}")["console"]["port"] == 5900
        for version, protocol, kind in ("2.7", "mks", "webmks"), ("2.98", "spice", "spice-direct"):
            body = {"remote_console": {"protocol": protocol, "type": kind}}
            assert "Invalid input" in here.demo.at(version).refused(400, "POST", f"{path}/remote-consoles", body)
        direct = "/os-console-auth-tokens/" + token_of(open_console(here.demo, server, "spice", "spice-direct"))
        assert "tls_port" not in here.admin.at("2.98").get(direct)["console"]
        assert here.admin.at("2.99").get(direct)["console"]["tls_port"] == 5901


def test_a_server_that_is_off_has_no_console(demo: ComputeClient, server: dict[str, Any]) -> None:
    path = f"/servers/{server['id']}"
    demo.ok("POST", f"{path}/action", {"os-stop": None})
    wait_until(lambda: demo.get(path)["server"]["status"] == "SHUTOFF")
    body = {"remote_console": {"protocol": "vnc", "type": "novnc"}}
    assert "is off" in demo.at("latest").refused(409, "POST", f"{path}/remote-consoles", body)


@pytest.mark.parametrize("task", ["deleting", "migrating"])
def test_a_server_that_leaves_its_host_opens_no_console(
    demo: ComputeClient, cell: Database, server: dict[str, Any], task: str
) -> None:
    def put(task: str | None) -> None:
        with cell.write() as connection:
            connection.execute(sa.update(instances).where(instances.c.uuid == server["id"]).values(task_state=task))

    put(task)
    body = {"remote_console": {"protocol": "vnc", "type": "novnc"}}
    message = demo.at("latest").refused(409, "POST", f"/servers/{server['id']}/remote-consoles", body)
    put(None)
    assert message == f"Cannot 'get_console' instance {server['id']} while it is in task_state {task}"


def test_a_token_ends_with_its_server(demo: ComputeClient, admin: ComputeClient) -> None:
    server = boot_bare(demo)
    token = token_of(open_console(demo, server, "serial", "serial"))
    delete(demo, server["id"])
    assert admin.at("latest").refused(404, "GET", f"/os-console-auth-tokens/{token}") == "Token not found"


def test_an_expired_token_is_unknown(
    demo: ComputeClient, admin: ComputeClient, cell: Database, server: dict[str, Any]
) -> None:
    path = f"/os-console-auth-tokens/{token_of(open_console(demo, server, 'serial', 'serial'))}"
    admin.at("2.31").get(path)
    assert admin.at("2.30").status("GET", path) == 400
    of_server = console_auth_tokens.c.instance_uuid == server["id"]
    with cell.write() as connection:
        connection.execute(sa.update(console_auth_tokens).where(of_server).values(expires=1))
    assert admin.at("2.31").status("GET", path) == 404
