"""`kilonova up --from-nova` on restored dumps of a real Nova, whose stored URLs lead to a listener of the test."""

import json
import os
import shutil
import socket
import subprocess
import sys
import threading
from contextlib import closing, suppress

import pytest

from tests.support.waiting import wait_until
from tests.takeover.edited_nova import EditedNova
from tests.takeover.twin_cloud import TwinCloud, describe_providers, run_command

pytestmark = pytest.mark.integration
DISABLED, DOWN, WITH_HARDWARE = "sim-0002", "sim-0102", "sim-0003"
SECRET = "s3cr3t-of-nova"
NOVA_CONF = """
[DEFAULT]
transport_url = rabbit://nova:{secret}@{production}/
instance_name_template = vm-%08x
shelved_offload_time = -1
compute_driver = libvirt.LibvirtDriver
[api_database]
connection = mysql+pymysql://nova:{secret}@{production}/nova_api
[database]
connection = mysql+pymysql://nova:{secret}@{production}/nova
[neutron]
auth_url = http://{production}/v3
endpoint_override = http://{production}/
password = {secret}
[oslo_messaging_notifications]
driver = messagingv2
[filter_scheduler]
enabled_filters = ComputeFilter,ServerGroupAntiAffinityFilter,NUMATopologyFilter,PciPassthroughFilter
pci_in_placement = true
ram_weight_multipler = 5
[pci]
alias = {{"name": "gpu", "vendor_id": "10de", "product_id": "20b5",
  "live_migratable": "yes"}}
[metrics]
weight_setting = cpu.percent=-1.0
[quota]
server_groups = 77
ram = 123456
"""


class Production:
    """A listener that stands for all of production's servers. It counts connections, and closes them."""

    def __init__(self):
        self._socket, self.connections = socket.create_server(("127.0.0.1", 0)), 0
        self.address = f"127.0.0.1:{self._socket.getsockname()[1]}"
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        with suppress(OSError):
            while True:
                with self._socket.accept()[0]:
                    self.connections += 1

    def close(self):
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()


@pytest.fixture(scope="module")
def production():
    with closing(Production()) as listener:
        yield listener
    assert listener.connections == 0


@pytest.fixture(scope="module")
def nova(tmp_path_factory, production):
    nova = EditedNova(tmp_path_factory.mktemp("nova"))
    nova.conf = nova.directory / "nova.conf"
    nova.conf.write_text(NOVA_CONF.format(secret=SECRET, production=production.address))
    urls = [f"{kind}://nova:{SECRET}@{production.address}/nova" for kind in ("mysql+pymysql", "rabbit")]
    nova.sql("nova_api", "UPDATE cell_mappings SET database_connection = ?, transport_url = ?", *urls)
    nova.sql("nova", "UPDATE services SET disabled = 1, disabled_reason = 'repair' WHERE host = ?", DISABLED)
    nova.sql("nova_cell2", "UPDATE services SET last_seen_up = '2020-01-01 00:00:00' WHERE host = ?", DOWN)
    nova.pinned, nova.damaged = nova.find_servers("nova", "plain%", WITH_HARDWARE)[:2]
    nova.sql("nova", "UPDATE instance_extra SET flavor = '{' WHERE instance_uuid = ?", nova.damaged)
    nova.add_numa(WITH_HARDWARE, nova.pinned)
    nova.add_gpus(WITH_HARDWARE, nova.pinned)
    nova.add_flavor("pinned", 4, {"hw:cpu_policy": "dedicated"})
    nova.add_flavor("pages", 1, {"hw:mem_page_size": "2MB"})
    nova.add_flavor("gpu", 1, {"pci_passthrough:alias": "gpu:1"})
    for key in ("password_0", "image_token", "image_os_command_line"):
        nova.insert("nova", "instance_system_metadata", instance_uuid=nova.pinned, key=key, value=SECRET, deleted=0)
    for cell in ("nova", "nova_cell2", "nova_cell0"):
        nova.sql(cell, "UPDATE compute_nodes SET metrics = ?", '[{"name": "cpu.percent", "value": 0.5}]')
        physnets = [f'"physical_network": {value}' for value in ("null", '"physnet1"')]
        nova.sql(cell, "UPDATE instance_info_caches SET network_info = replace(network_info, ?, ?)", *physnets)
        nova.sql(cell, "UPDATE block_device_mapping SET connection_info = ?", json.dumps({"auth_password": SECRET}))
        nova.sql(cell, "UPDATE instance_faults SET message = ?, details = ?", SECRET, SECRET)
        nova.sql(cell, "UPDATE instance_actions_events SET traceback = ?, details = ?", SECRET, SECRET)
        nova.sql(cell, "UPDATE instances SET user_data = ?, key_data = ?, display_description = ?", *[SECRET] * 3)
        nova.sql(cell, "UPDATE instance_metadata SET value = ?", SECRET)
    nova.sql("nova_api", "UPDATE key_pairs SET public_key = ?", SECRET)
    return nova


@pytest.fixture(scope="module")
def twin(nova, tmp_path_factory):
    """The twin. A test that changes it uses `reset_twin`."""
    with closing(TwinCloud(tmp_path_factory.mktemp("twin") / "state")) as cloud:
        own = cloud.state_dir.with_name("own.conf")
        own.write_text("[quota]\nserver_groups = 88\n")
        cloud.banner = cloud.start(*nova.list_options(nova.conf), "--config-file", own)
        cloud.copied = describe(cloud)
        yield cloud


@pytest.fixture
def reset_twin(twin):
    yield
    twin.kilonova("reset")


@pytest.fixture
def refuse(tmp_path):
    """Run `kilonova up`, which must fail, and return its message."""

    def run(*options, state_dir=tmp_path / "state"):
        code, printed = run_command("up", "--port", "0", "--state-dir", state_dir, *options)
        assert code == 1, printed
        assert SECRET not in printed
        assert not (tmp_path / "state").exists()
        return printed

    mask = os.umask(0o022)
    yield run
    os.umask(mask)


def describe(twin):
    servers = {key: (row["status"], row["OS-EXT-SRV-ATTR:host"]) for key, row in twin.list_servers().items()}
    return servers, describe_providers(lambda path: twin.get(path, "placement"))


def find(twin, name):
    return [row for row in twin.list_servers().values() if row["name"] == name]


def test_no_file_has_a_secret_or_a_url_of_nova(nova, twin, production):
    assert twin.find_in_files((SECRET, production.address, str(nova.directory), "ssh-ed25519", "ssh-rsa")) == []
    assert ("twin.zip/databases/cell1.db", nova.pinned) in twin.find_in_files((nova.pinned,))


def test_all_servers_are_copied_except_deleted_and_damaged_ones(nova, twin):
    statement = "SELECT uuid, host FROM instances WHERE deleted = 0 AND uuid != ?"
    expected = [row for cell in ("nova", "nova_cell0", "nova_cell2") for row in nova.sql(cell, statement, nova.damaged)]
    assert {key: host for key, (_, host) in twin.copied[0].items()} == dict(expected)
    (line,) = (line for line in twin.banner.splitlines() if line.startswith("Not copied"))
    assert nova.damaged in line
    assert "instance_extra.flavor" in line


def test_inventories_and_usages_are_placements(nova, twin):
    rows = nova.sql(
        "placement",
        "SELECT p.name, c.name, total, reserved, allocation_ratio, (SELECT coalesce(sum(used), 0) FROM allocations a"
        " WHERE a.resource_provider_id = p.id AND a.resource_class_id = c.id) FROM inventories i"
        " JOIN resource_providers p ON p.id = i.resource_provider_id"
        " JOIN resource_classes c ON c.id = i.resource_class_id",
    )
    assert set(rows) == {
        (provider["name"], name, row["total"], row["reserved"], row["allocation_ratio"], provider["usages"][name])
        for provider in twin.copied[1].values()
        for name, row in provider["inventories"].items()
    }


def test_ports_have_novas_ids_and_addresses(nova, twin):
    ((server, cached),) = nova.sql(
        "nova", "SELECT instance_uuid, network_info FROM instance_info_caches WHERE network_info LIKE '%\"floating\"%'"
    )
    ports = twin.get(f"/v2.0/ports?device_id={server}", "network")["ports"]
    assert {port["id"]: {row["ip_address"] for row in port["fixed_ips"]} for port in ports} == {
        vif["id"]: {row["address"] for subnet in vif["network"]["subnets"] for row in subnet["ips"]}
        for vif in json.loads(cached)
    }
    network = twin.get(f"/v2.0/networks/{ports[0]['network_id']}", "network")["network"]
    assert (network["name"], network["provider:physical_network"]) == ("private", "physnet1")


def test_hosts_are_down_and_disabled_as_in_nova(twin):
    services = twin.get("/os-services?binary=nova-compute")["services"]
    unusual = {row["host"]: (row["state"], row["status"]) for row in services}
    assert {host: pair for host, pair in unusual.items() if pair != ("up", "enabled")} == {
        DOWN: ("down", "enabled"),
        DISABLED: ("up", "disabled"),
    }
    assert f"Down in Nova, and so in the twin: {DOWN}." in twin.banner
    assert twin.ask("capacity", "--flavor", "5")["hosts"] == 3


def test_options_of_nova_apply_unless_the_user_overrides_them(nova, twin):
    quotas = twin.get("/os-quota-class-sets/default")["quota_class_set"]
    assert (quotas["ram"], quotas["server_groups"], quotas["key_pairs"]) == (123456, 88, 7)
    assert twin.get(f"/servers/{nova.pinned}")["server"]["OS-EXT-SRV-ATTR:instance_name"].startswith("vm-")
    assert "[filter_scheduler] ram_weight_multipler has no effect" in twin.banner


def test_guests_ports_and_volumes_agree_with_the_servers_and_nothing_is_repaired(twin):
    """Nova's fake driver leaves soft-deleted servers running. `shelved_offload_time` keeps the shelved ones."""
    findings = [line for line in twin.kilonova("reconcile", "--pending").splitlines() if "report-only" in line]
    expected = [row["id"] for row in find(twin, "soft_deleted")]
    assert find(twin, "shelved")
    assert [[server in line for line in findings].count(True) for server in expected] == [1] * len(findings) != []
    for name in ("ports", "volumes", "group_hosts", "mappings", "quota_usage"):
        assert "nothing" in twin.kilonova("reconcile", name, "--dry-run").lower()


@pytest.mark.parametrize(("flavor", "fits"), [("pinned", 1), ("pages", 3), ("gpu", 2)])
def test_pinned_cpus_reserved_pages_and_used_devices_count(twin, flavor, fits):
    assert twin.ask("capacity", "--flavor", flavor)["fits"] == fits


def test_new_servers_get_the_free_devices_and_are_explained(twin, reset_twin):
    image, network = twin.get("/v2/images", "image")["images"][0], twin.get("/v2.0/networks", "network")["networks"][0]
    body = {"name": "new", "flavorRef": "gpu", "imageRef": image["id"], "networks": [{"uuid": network["id"]}]}
    for status in ("ACTIVE", "ACTIVE", "ERROR"):
        server = twin.call("POST", "/servers", {"server": body})["server"]["id"]
        assert twin.wait_for(server, status)["OS-EXT-SRV-ATTR:host"] in (WITH_HARDWARE, None)
    wait_until(lambda: "No scheduling decision" not in twin.output("explain", server))
    assert "CUSTOM_PCI_10DE_20B5" in twin.output("explain", server, "--all")
    assert "simulate --server" in twin.output("explain", "on-volume")


def test_an_unconfirmed_resize_can_be_reverted(nova, twin, reset_twin):
    (server,) = nova.find_servers("nova", "verify_resize")
    shown = twin.act(server, {"revertResize": None}, "ACTIVE")
    assert (shown["OS-EXT-SRV-ATTR:host"], shown["flavor"]["original_name"]) == ("sim-0001", "m1.tiny")
    (allocation,) = twin.get(f"/allocations/{server}", "placement")["allocations"].values()
    assert allocation["resources"]["MEMORY_MB"] == shown["flavor"]["ram"]


def test_a_volume_backed_server_moves_without_a_root_disk_and_is_deleted_with_its_volumes(twin, reset_twin):
    (server,) = find(twin, "on-volume")
    moved = twin.act(server["id"], {"os-migrateLive": {"host": None, "block_migration": "auto"}}, "ACTIVE")
    assert moved["OS-EXT-SRV-ATTR:host"] != server["OS-EXT-SRV-ATTR:host"]
    (allocation,) = twin.get(f"/allocations/{server['id']}", "placement")["allocations"].values()
    assert allocation["resources"].keys() == {"VCPU", "MEMORY_MB"}
    assert len(twin.get("/volumes?all_tenants=1", "block-storage")["volumes"]) == 2
    twin.call("DELETE", f"/servers/{server['id']}")
    wait_until(lambda: twin.get("/volumes?all_tenants=1", "block-storage")["volumes"] == [])
    wait_until(lambda: twin.get(f"/v2.0/ports?device_id={server['id']}", "network")["ports"] == [])


def test_a_drain_keeps_servers_in_their_cell(twin, reset_twin):
    plan = twin.output("host", "drain", "--plan", "sim-0101")  # the cell's other host is down
    assert ("plain-" in plan, "sim-000" in plan) == (True, False)
    before = {key for key, (status, host) in describe(twin)[0].items() if (status, host) == ("ACTIVE", DISABLED)}
    twin.output("host", "drain", DISABLED, "--parallel", "8")
    after = describe(twin)[0]
    assert before
    assert {after[key] for key in before} <= {("ACTIVE", "sim-0001"), ("ACTIVE", WITH_HARDWARE)}


def test_servers_are_evacuated_from_the_down_host_and_unshelved(nova, twin, reset_twin):
    evacuated = twin.act(nova.find_servers("nova_cell2", "plain%", DOWN)[0], {"evacuate": {}}, "SHUTOFF")
    assert evacuated["OS-EXT-SRV-ATTR:host"] == "sim-0101"
    twin.act(find(twin, "shelved_offloaded")[0]["id"], {"unshelve": None}, "ACTIVE")


def test_a_host_can_be_full_for_a_while(twin):
    before, fits = describe(twin)[1], twin.ask("capacity", "--flavor", "5")["fits"]
    twin.kilonova("fault", "add", "host-full", "--host", "sim-0101")
    assert twin.ask("capacity", "--flavor", "5")["fits"] < fits
    twin.kilonova("fault", "clear")
    assert describe(twin)[1] == before


def test_options_that_do_not_apply_are_refused(nova, twin, refuse, tmp_path):
    options, existing = nova.list_options(nova.conf), {"state_dir": tmp_path / "stopped"}
    assert "kilonova down" in refuse(*options, "--fresh", state_dir=twin.state_dir)
    existing["state_dir"].mkdir()
    for name in ("state.json", "twin.json"):
        shutil.copy(twin.state_dir / name, existing["state_dir"])
    assert "has a cloud already" in refuse(*options, **existing)
    assert "--hosts does not apply" in refuse("--hosts", "3", **existing)
    assert "--guests qemu does not apply" in refuse(*options, "--guests", "qemu")
    assert "--use-cell-mappings needs --from-nova" in refuse("--use-cell-mappings")
    assert "--placement-database URL" in refuse("--from-nova", nova.conf)
    assert "connection cannot be set for a twin" in refuse(*options, "--config-file", nova.conf)
    (more := tmp_path / "more.conf").write_text("[neutron]\nendpoint_override = http://127.0.0.1:9\n")
    assert "contacts no broker and no other service" in refuse(*options, "--config-file", more)
    more.write_text("[filter_scheduler]\nenabled_filters = OurOwnFilter\n")
    assert f"{more}:2" in refuse(*options, "--from-nova", more)


def test_a_detached_start_names_a_missing_file_in_one_line(tmp_path):
    words = ("up", "--port", "0", "--detach", "--state-dir", tmp_path / "state", "--from-nova", tmp_path / "no.conf")
    done = subprocess.run([sys.executable, "-m", "kilonova.cmd.main", *words], capture_output=True, text=True)
    (line,) = done.stderr.splitlines()
    assert (done.returncode, "no.conf" in line) == (1, True)


def test_a_reset_returns_to_the_copy_whose_resize_can_be_confirmed(nova, twin, reset_twin):
    twin.act(nova.find_servers("nova", "active")[0], {"os-stop": None}, "SHUTOFF")
    twin.kilonova("reset")
    assert describe(twin) == twin.copied
    (server,) = nova.find_servers("nova", "verify_resize")
    ((migration,),) = nova.sql("nova", "SELECT uuid FROM migrations WHERE instance_uuid = ?", server)
    assert twin.get(f"/allocations/{migration}", "placement")["allocations"]
    twin.act(server, {"confirmResize": None}, "ACTIVE")
    assert twin.get(f"/allocations/{migration}", "placement")["allocations"] == {}


def test_production_is_contacted_only_with_use_cell_mappings(nova, twin, production, refuse):
    assert len(twin.list_servers()) > 190
    options = nova.list_options(nova.conf, cells=("cell0", "cell1"))
    assert "--cell-database cell2=URL" in refuse(*options)
    assert production.connections == 0
    assert production.address in refuse(*options, "--use-cell-mappings")
    assert production.connections > 0
    production.connections = 0


@pytest.mark.full
def test_a_backup_of_the_twin_starts_elsewhere_without_nova(nova, twin, tmp_path):
    twin.kilonova("backup", tmp_path / "backup")
    expected = describe(twin)
    with closing(TwinCloud(tmp_path / "restored")) as restored:
        restored.kilonova("restore", tmp_path / "backup")
        restored.start()
        assert describe(restored) == expected
        (server,) = (row["id"] for row in find(restored, "active") if row["OS-EXT-AZ:availability_zone"] == "east")
        restored.act(server, {"os-stop": None}, "SHUTOFF")
    assert describe(twin) == expected


@pytest.mark.full
def test_twenty_damaged_servers_are_named_and_the_others_counted(tmp_path):
    nova = EditedNova(tmp_path)
    damaged = nova.find_servers("nova", "plain%")[:23]
    for server in damaged:
        nova.sql("nova", "UPDATE instance_extra SET flavor = '{' WHERE instance_uuid = ?", server)
    (conf := tmp_path / "nova.conf").touch()
    with closing(TwinCloud(tmp_path / "state")) as twin:
        banner = twin.start(*nova.list_options(conf))
        assert not twin.list_servers().keys() & set(damaged)
    assert sum(server in banner for server in damaged) == 20
    assert "Not copied: 3 more" in banner
