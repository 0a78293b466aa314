"""`kilonova up --from-nova` against a running Nova with the fake driver, two cells and 200 servers."""

import base64
import os
from contextlib import closing

import pytest

from tests.openstack.access import ETC, control, wait_long
from tests.takeover.fake_servers import CELL1, CELL2, STATES
from tests.takeover.twin_cloud import TwinCloud, describe_providers

DATABASES = ("nova_api", "placement", "nova_cell0", "nova", "nova_cell2")
READER_PASSWORD = "only-for-reading"
SERVER_FIELDS = (
    "name", "status", "tenant_id", "user_id", "flavor", "addresses", "tags", "locked", "server_groups",
    "os-extended-volumes:volumes_attached", "OS-EXT-AZ:availability_zone", "OS-EXT-SRV-ATTR:host",
    "OS-EXT-SRV-ATTR:hypervisor_hostname", "OS-EXT-SRV-ATTR:instance_name",
)  # fmt: skip


@pytest.fixture(scope="module")
def twin(fake_cloud, tmp_path_factory):
    """A twin that was copied by a database user who has only the privilege SELECT, and who no longer exists."""
    grants = "".join(f"GRANT SELECT ON {name}.* TO twin;" for name in DATABASES)
    control("sql", "-e", f"CREATE OR REPLACE USER twin IDENTIFIED BY '{READER_PASSWORD}'; {grants}")
    api, placement, *cells = (f"mysql+pymysql://twin:{READER_PASSWORD}@controller/{name}" for name in DATABASES)
    options = [f"--cell-database=cell{number}={url}" for number, url in enumerate(cells)]
    with closing(TwinCloud(tmp_path_factory.mktemp("twin") / "state")) as cloud:
        try:
            cloud.start(
                "--from-nova", ETC / "nova.conf", "--api-database", api, "--placement-database", placement, *options
            )
        finally:
            control("sql", "-e", "DROP USER twin")
        yield cloud


def test_inventories_usages_traits_aggregates_and_allocations_equal_placements(fake_cloud, twin):
    expected = describe_providers(fake_cloud.admin.placement.get)
    assert {row["name"] for row in expected.values() if row["usages"]["VCPU"]} == {*CELL1, *CELL2}
    assert describe_providers(lambda path: twin.get(path, "placement")) == expected


def test_the_servers_are_novas_except_the_deleted_ones(fake_cloud, twin):
    def describe(server):
        return {name: server.get(name) for name in SERVER_FIELDS}

    expected = {row["id"]: describe(row) for row in fake_cloud.list_servers() if row["status"] != "DELETED"}
    assert {row["status"] for row in expected.values()} == STATES - {"DELETED"}
    assert {key: describe(row) for key, row in twin.list_servers().items()} == expected


@pytest.mark.parametrize(
    ("path", "fields"),
    [
        ("/flavors/detail?is_public=none", ("name", "vcpus", "ram", "disk", "extra_specs")),
        ("/os-aggregates", ("uuid", "name", "hosts", "metadata")),
        ("/os-server-groups?all_projects=1", ("name", "policy", "rules", "members")),
        ("/os-services?binary=nova-compute", ("host", "zone", "state", "status")),
        ("/os-hypervisors/detail", ("hypervisor_hostname", "hypervisor_type", "hypervisor_version", "host_ip")),
    ],
)
def test_settings_and_hosts_have_novas_ids(fake_cloud, twin, path, fields):
    def describe(document):
        (rows,) = document.values()
        return {
            row["id"]: [sorted(row[name]) if isinstance(row[name], list) else row[name] for name in fields]
            for row in rows
        }

    assert describe(twin.get(path)) == describe(fake_cloud.compute.get(path)) != {}


def test_no_file_has_a_secret(twin):
    public_key = (ETC / "ssh-key.pub").read_text().split()[1]
    user_data = base64.b64encode(b"a secret of the user").decode()
    secrets = (f":{os.environ['OS_PASSWORD']}@", READER_PASSWORD, "rabbit://", "mysql+", "another secret", "Traceback")
    assert twin.find_in_files((*secrets, public_key, user_data)) == []
    assert twin.find_in_files(("on-volume",))


def test_simulations_and_drain_plans_are_about_novas_hosts(twin):
    assert "it needs 999 VCPUs" in twin.output("simulate", "--flavor", "huge")
    assert any(host in twin.kilonova("simulate", "--flavor", "1", "--az", "east") for host in CELL2)
    assert "anti-affinity" in twin.kilonova("simulate", "--server", "moved")
    plan = twin.output("host", "drain", "--plan", CELL2[0])
    assert CELL2[1] in plan
    assert not any(host in plan for host in CELL1)


def test_the_twin_predicts_how_many_more_servers_nova_accepts(fake_cloud, twin):
    sizes = {"name": "twin-large", "id": "twin-large", "vcpus": 8, "ram": 95_000, "disk": 10}
    twin.call("POST", "/flavors", {"flavor": sizes})
    predicted = twin.ask("capacity", "--flavor", "twin-large")["fits"]
    assert 0 < predicted < 2 * len(CELL1 + CELL2)  # which is what empty hosts would take
    body = {
        "server": {"name": "twin-large", "flavorRef": "twin-large", "imageRef": fake_cloud.image, "networks": "none"}
    }
    created = []
    fake_cloud.compute.create("flavor", **sizes)
    try:
        for status in ["ACTIVE"] * predicted + ["ERROR"]:
            created.append(fake_cloud.compute.post("/servers", body)["server"]["id"])
            fake_cloud.becomes(created[-1], status)
        fault = wait_long(lambda: fake_cloud.show(created[-1]).get("fault"))  # Nova stores it after the status
        assert "No valid host" in fault["message"]
    finally:
        for server in created:
            fake_cloud.compute.post(f"/servers/{server}/action", {"forceDelete": None})
        wait_long(lambda: all(fake_cloud.compute.lacks(f"/servers/{server}") for server in created))
        fake_cloud.compute.delete("/flavors/twin-large")
