"""What the service answers and refuses for the sake of real guests. tests/guests/test_wires.py sends their packets."""

from __future__ import annotations

import subprocess
import sys
import uuid

from kilonova.embedded.network.app import make_app
from kilonova.embedded.network.wires import port_status, wanted
from kilonova.sql.engine import Database
from tests.http.network.conftest import Client, Remembered


def test_a_port_is_not_reported_active_for_a_host_that_it_has_left(database: Database, notifier: Remembered) -> None:
    app = make_app(database, notifier=notifier, wired=True)
    client = Client(app, "p", ("admin", "service"))
    network = client.make("network")["id"]
    key = client.make("port", network_id=network, device_id=str(uuid.uuid4()), binding__host_id="one")["id"]
    assert client.get(f"/ports/{key}/bindings/one")["binding"]["vif_details"]["bridge_name"] == f"brq{network[:11]}"
    earlier = wanted.read(database)
    client.put("port", key, binding__host_id="two")
    for rows, status in ((earlier, "DOWN"), (wanted.read(database), "ACTIVE")):
        port_status.report(app.api, rows.ports, {key})
        assert client.get(f"/ports/{key}")["port"]["status"] == status


def test_a_member_cannot_move_an_interface_into_another_router(demo: Client, other: Client) -> None:
    (port,) = demo.get("/ports?device_owner=network:router_interface")["ports"]
    assert demo.put("port", port["id"], device_id=other.make("router")["id"])[0] == 403


def test_leading_zeros_do_not_hide_a_protocol_number_that_is_too_large(demo: Client) -> None:
    rule = {"security_group_id": demo.make("security_group")["id"], "direction": "ingress", "protocol": "0000300"}
    assert demo.ask("POST", "/security-group-rules", {"security_group_rule": rule})[0] == 400


def test_a_simulated_cloud_does_not_import_the_wires() -> None:
    program = (
        "import sys, kilonova.cmd.up, kilonova.wiring.up; sys.exit('kilonova.embedded.network.wires' in sys.modules)"
    )
    subprocess.run([sys.executable, "-c", program], check=True)
