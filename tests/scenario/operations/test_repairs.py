"""Reconcilers detach no volume when the service user lacks the admin role; operators apply real repairs."""

from __future__ import annotations

import json

import pytest

from kilonova.clients.rest import FixedToken, RestClient
from kilonova.cmd.main import main
from kilonova.cmd.support import api_clients
from tests.support.cloud import start_cloud
from tests.support.compute_client import BASE
from tests.support.resources import IDENTITY, VOLUME, attach_volume, boot, image, volume, wait_for_status
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=2)


@pytest.fixture
def here(tmp_path, monkeypatch):
    with start_cloud(tmp_path / "state") as made:
        client = RestClient("scheduler", f"{BASE}/scheduler", made.transport, FixedToken(made.admin.token))
        monkeypatch.setattr(api_clients, "create_scheduler_client", lambda _arguments: client)
        yield made


def run_twice(cloud, name):
    """Run a reconciler now, and again after the grace period."""
    cloud.run(name)
    cloud.advance(61)
    cloud.run(name)


def pending(capsys):
    capsys.readouterr()
    assert main(["reconcile", "--pending", "--format", "json"]) == 0
    return json.loads(capsys.readouterr().out)


def attached(here, server):
    return [one["id"] for one in wait_for_status(here.demo, server, "ACTIVE")["os-extended-volumes:volumes_attached"]]


def server_with_volume(here):
    server, disk = boot(here.demo)["id"], volume(here.demo)
    attach_volume(here.demo, server, disk)
    wait_until(lambda: attached(here, server) == [disk])
    return server, disk


def role_path(here, role):
    project, user, found = (
        here.admin.get(f"/{kind}?name={name}", service=IDENTITY)[kind][0]["id"]
        for kind, name in (("projects", "service"), ("users", "nova"), ("roles", role))
    )
    return f"/projects/{project}/users/{user}/roles/{found}"


def test_a_service_user_without_the_admin_role_costs_no_volume(here, monkeypatch, capsys):
    server, disk = server_with_volume(here)
    root = {"source_type": "image", "destination_type": "volume", "volume_size": 1, "boot_index": 0}
    from_volume = boot(here.demo, block_device_mapping_v2=[root | {"uuid": image(here.demo)}])["id"]
    assert here.admin.status("PUT", role_path(here, "member"), service=IDENTITY) == 204
    assert here.admin.status("DELETE", role_path(here, "admin"), service=IDENTITY) == 204

    run_twice(here, "volumes")

    assert attached(here, server) == [disk]
    assert len(attached(here, from_volume)) == 1
    assert sum(row["reconciler"] == "volumes" for row in pending(capsys)) == 2
    metrics = here.transport.send("GET", f"{BASE}/metrics", {}, None)[2].decode()
    assert 'kilonova_reconciler_pending_findings{reconciler="volumes"} 2.0' in metrics

    assert here.admin.status("PUT", role_path(here, "admin"), service=IDENTITY) == 204
    wait_until(lambda: pending(capsys) == [])


def test_an_operator_has_a_lost_volume_detached(here, monkeypatch, capsys, cli):
    server, disk = server_with_volume(here)
    for action in ({"os-reset_status": {"attach_status": "detached"}}, {"os-force_delete": {}}):
        assert here.admin.status("POST", f"/volumes/{disk}/action", action, service=VOLUME) == 202
    wait_until(lambda: here.demo.status("GET", f"/volumes/{disk}", service=VOLUME) == 404)
    assert cli(["reconcile", "volumes", "--apply-all"], code=1).out.startswith("not applied, because it is too new")
    run_twice(here, "volumes")
    (found,) = pending(capsys)
    assert (found["reason"], attached(here, server)) == ("missing evidence", [disk])
    assert found["finding"].endswith("Repair: detach the volume")
    assert main(["reconcile", "volumes"]) == 0
    assert capsys.readouterr().out == f"needs an operator: {found['finding']} [{found['id']}, missing evidence]\n"

    assert main(["reconcile", "volumes", "--apply", found["id"]]) == 0

    assert capsys.readouterr().out == f"done: {found['finding']}\n"
    wait_until(lambda: attached(here, server) == [])
    assert main(["reconcile", "volumes", "--apply", found["id"]]) == 1
    assert capsys.readouterr().err.startswith("kilonova: Reconciler volumes does not find")


def test_a_healthy_cloud_has_no_finding_in_report_only_mode(tmp_path):
    with start_cloud(tmp_path / "state", config="[reconcilers]\nreport_only = true\n") as here:
        for row in here.admin.get("/reconcilers", service="/scheduler")["reconcilers"]:
            found = here.admin.ok("POST", f"/reconcilers/{row['name']}", {"reconcile": {}}, service="/scheduler")
            assert found["reconciled"] == {"done": [], "left": []}, row["name"]


@pytest.mark.parametrize("words", [["--apply", "a"], ["--apply-all"], ["--dry-run"], ["guests", "--no-limit"]])
def test_options_that_lack_another_are_refused(words, cli):
    assert " needs " in cli(["reconcile", *words], code=1).err
