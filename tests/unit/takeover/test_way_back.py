"""Which way back applies, and what the API refuses to keep it open."""

import pytest

from kilonova.cmd.takeover import deployments
from kilonova.db.queries import heartbeats, hosts, takeover
from kilonova.db.queries import way_back as stored
from kilonova.sql.engine import Database
from kilonova.takeover import way_back
from tests.support import resources
from tests.support.cloud import start_cloud
from tests.support.resources import NETWORK
from tests.support.waiting import advance
from tests.takeover import user_requests
from tests.takeover.offline import run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("short_watch")]
UNCHANGED = "No request has changed anything"


def describe(kilonova):
    with deployments.open_kilonova(deployments.load([kilonova.file])) as cells:
        return way_back.describe(cells)


@pytest.mark.full
def test_a_switch_keeps_the_way_back_and_adoption_is_no_change(nova, kilonova):
    config = ("--config-file", kilonova.file)
    kilonova.copy(nova)
    assert "drop Kilonova's" in describe(kilonova)
    assert "has taken over" in run("export", "give-up", *config, code=1)
    kilonova.pass_comparison()
    kilonova.copy(nova, "--final")
    assert kilonova.sql("api", "SELECT state, service_version FROM way_back") == [("kept", 74)]

    cell = Database(kilonova.url_of("cell1"))
    with cell.read() as connection:
        nodes = [dict(row._mapping) for row in connection.execute(hosts.compute_nodes.select())]
    reported = [{name: node[name] for name in ("host", "uuid", *hosts._REPORTED)} for node in nodes]
    hosts.register(cell, "agent", 1, 1, reported)
    heartbeats.record_heartbeat(cell, "agent", 1)
    cell.dispose()
    kilonova.sql("cell1", "UPDATE instances SET power_state = 1, version = version + 1")
    assert UNCHANGED in describe(kilonova)

    kilonova.sql("api", "DELETE FROM way_back")  # as after a takeover that an earlier release has begun
    assert "export nova`, because Nova's databases may be outdated" in describe(kilonova)
    run("import", "finish", "--without-hosts", *config)
    assert "because the takeover is finished" in describe(kilonova)
    assert kilonova.sql("api", "SELECT state FROM way_back") == []


def test_only_the_first_pass_of_a_takeover_keeps_the_way_back(nova, kilonova):
    kilonova.copy(nova)
    assert kilonova.sql("api", "SELECT state FROM way_back") == [("kept",)]
    kilonova.sql("api", "DELETE FROM way_back")  # as after a first pass of an earlier release
    kilonova.copy(nova)
    assert kilonova.sql("api", "SELECT state FROM way_back") == []


@pytest.fixture
def cloud(tmp_path, monkeypatch):
    """A cloud just after the switch from Nova 31."""
    monkeypatch.setattr(stored, "_CACHE_SECONDS", 0)
    with start_cloud(tmp_path / "cloud", hosts=2) as running:
        conf = deployments.load([user_requests.open_databases(running).file])
        with deployments.open_kilonova(conf) as cells, cells.api.write() as connection:
            takeover.set_phase(connection, takeover.SWITCHED)
            way_back.begin(connection)
            stored.update(connection, service_version=68)
        yield running


def test_each_kind_of_request_counts_as_a_change(cloud):
    member, admin, kilonova = cloud.demo.at("2.92"), cloud.admin.at("2.92"), user_requests.open_databases(cloud)
    server = resources.boot(member, imageRef=resources.image(member), networks=[{"uuid": resources.network(member)}])
    path, service = f"/servers/{server['id']}", admin.get("/os-services?binary=nova-compute")["services"][0]["id"]
    (port,) = member.get(f"{path}/os-interface")["interfaceAttachments"]
    event = {"events": [{"name": "network-changed", "server_uuid": server["id"]}]}
    floating = {"floatingip": {"floating_network_id": resources.network(member, "public"), "port_id": port["port_id"]}}
    key = {"keypair": {"name": "k", "public_key": user_requests.PUBLIC_KEY}}
    with deployments.open_kilonova(deployments.load([kilonova.file])) as cells:
        for expected, client, *request, options in (
            (UNCHANGED, admin, "POST", "/os-server-external-events", event, {}),
            (UNCHANGED, member, "POST", f"{path}/action", {"os-getConsoleOutput": {}}, {}),
            (": servers.", member, "POST", "/floatingips", floating, {"service": NETWORK}),
            (": key pairs.", member, "POST", "/os-keypairs", key, {}),
            (": key pairs.", member, "DELETE", "/os-keypairs/k", None, {}),
            (": servers.", member, "PUT", f"{path}/tags/a", None, {}),
            (": servers.", member, "PUT", f"{path}/metadata/a", {"meta": {"a": "b"}}, {}),
            (": servers.", member, "PUT", path, {"server": {"name": "other"}}, {}),
            (": servers.", member, "POST", f"{path}/action", {"reboot": {"type": "HARD"}}, {}),
            (": flavors.", admin, "POST", "/flavors/42/os-extra_specs", {"extra_specs": {"a": "b"}}, {}),
            (": aggregates.", admin, "POST", "/os-aggregates", {"aggregate": {"name": "a"}}, {}),
            (": quotas.", admin, "PUT", f"/os-quota-sets/{member.project}", {"quota_set": {"cores": 77}}, {}),
            (": compute services.", admin, "PUT", f"/os-services/{service}", {"status": "disabled"}, {}),
            (": servers.", member, "DELETE", path, None, {}),
        ):
            way_back.record_baseline(cells)
            client.ok(*request, **options)
            cloud.settle()
            assert expected in way_back.describe(cells), request


def test_a_frozen_cloud_lets_members_only_end_what_blocks_an_export(cloud):
    member, kilonova = cloud.demo, user_requests.open_databases(cloud)
    config, server = ("--config-file", kilonova.file), resources.boot_bare(cloud.demo)
    resources.act(member, server, "rescue", status=200, until="RESCUE")
    run("export", "freeze", *config)
    assert "only from administrators" in describe(kilonova)

    resources.act(member, server, "unrescue", until="ACTIVE")
    assert "maintenance" in member.refused(503, "POST", f"/servers/{server['id']}/action", {"rescue": None})
    resources.act(cloud.admin, server, "os-stop", until="SHUTOFF")
    run("export", "unfreeze", *config)
    resources.act(member, server, "os-start", until="ACTIVE")


def test_an_api_that_still_runs_after_the_export_refuses_all_changes(cloud):
    kilonova, server = user_requests.open_databases(cloud), resources.boot_bare(cloud.demo)
    with deployments.open_kilonova(deployments.load([kilonova.file])) as cells, cells.api.write() as connection:
        takeover.set_phase(connection, takeover.EXPORTED)
    advance(1)
    for user in (cloud.demo, cloud.admin):
        assert "given back" in user.refused(409, "PUT", f"/servers/{server['id']}", {"server": {"name": "lost"}})
    assert cloud.demo.get(f"/servers/{server['id']}")["server"]["name"] == server["name"]


def test_memory_encryption_that_the_former_nova_lacks_is_refused_until_the_way_back_is_given_up(cloud):
    member, kilonova = cloud.demo.at("2.37"), user_requests.open_databases(cloud)
    path = f"/servers/{resources.boot_bare(member)['id']}/action"
    properties = {"hw_mem_encryption": "true", "hw_firmware_type": "uefi", "hw_machine_type": "q35"}
    image = resources.upload_image(member, **properties, hw_mem_encryption_model="amd-sev-es")
    body = resources.build_server_body(member, imageRef=image, networks="none")
    assert "given up the way back" in member.refused(400, "POST", "/servers", body)
    assert "given up the way back" in member.refused(400, "POST", path, {"rebuild": {"imageRef": image}})

    run("export", "give-up", "--config-file", kilonova.file)
    member.ok("POST", "/servers", body, status=202)
    assert "was given up" in describe(kilonova)
